package archive

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/seal"
)

// A wrapper is a backup of the first level whose records hold a real backup. DESIGN.md has its format and its reason.
const (
	firstWrappedLevel = 4
	wrappedSuffix     = " (wrapped)" // ends the version in a wrapper's manifest
	partSize          = 128 << 10    // the largest body that releases 2 and 3 accept
)

// ErrWrapped is a node's answer to a command that has uploaded the wrapper instead of the backup inside.
var ErrWrapped = errors.New("the backup is from a later release than this command; install the cluster's release " +
	"where the command runs, and retry with the same file")

// fromRelease4 matches the versions from 1.4 on.
var fromRelease4 = regexp.MustCompile(`^v?1\.([4-9]|[1-9]\d+)\b`)

// NeedsWrapper reports whether the client with this User-Agent would discard a plain backup of the level. A command
// whose version names no release gets a wrapper, because every release accepts that.
func NeedsWrapper(userAgent string, level uint32) bool {
	version, isCommand := strings.CutPrefix(userAgent, "lockstep-cli/")
	return level >= firstWrappedLevel && isCommand && !fromRelease4.MatchString(version)
}

// WriteWrapped is like Write, and puts a wrapper around the backup. A snapshot begins with its number of records, so
// WriteWrapped makes the backup twice instead of holding it in memory: once to measure it, and once to send it.
func WriteWrapped(w io.Writer, v *fsm.View, made time.Time, node, version string, sign Sign) error {
	var size byteCounter
	inner, err := Write(&size, v, made, node, version, sign)
	if err != nil {
		return err
	}
	c, err := SealConfig(v)
	if err != nil {
		return err
	}
	return wrap(w, inner, c, size.n, func(w io.Writer) error {
		_, err := Write(w, v, made, node, version, sign)
		return err
	})
}

// wrap writes a wrapper around the backup of the given size that the callback writes.
func wrap(w io.Writer, inner *Manifest, c seal.Config, size int64, backup func(io.Writer) error) error {
	c.Wrappers = nil // An earlier release may not know a provider of auto-unseal.
	config, err := c.Encode()
	if err != nil {
		return err
	}
	s := fsm.Summary{Epoch: inner.Epoch, Index: inner.Index, LogTime: inner.LogTime, Level: fsm.FirstLevel,
		Keys: inner.Keys, Records: 1 + inner.Keys + uint64((size+partSize-1)/partSize)}
	m := manifestOf(s, c)
	m.Made = inner.Made
	m.Node = inner.Node
	m.Version = inner.Version + wrappedSuffix
	snapshot := func(w io.Writer) (err error) {
		records := fsm.NewRecordWriter(w, s)
		if err := addWrapperRecords(records, config, s.Keys, backup); err != nil {
			return err
		}
		m.Digest, err = records.Finish()
		return err
	}
	return writeFile(w, m, c, snapshot, func(seal.Config, []byte) ([32]byte, error) { return [32]byte{}, nil })
}

func addWrapperRecords(records *fsm.RecordWriter, config []byte, keys uint64, backup func(io.Writer) error) error {
	if err := records.Add(fsm.Ref{Kind: fsm.KindSealConfig, ID: seal.RecordID}, 0, config); err != nil {
		return err
	}
	for i := range uint32(keys) {
		if err := records.Add(numbered(fsm.KindKey, i), 1, []byte{0}); err != nil {
			return err
		}
	}
	parts := &partWriter{records: records}
	if err := backup(parts); err != nil {
		return err
	}
	return parts.addPart()
}

func numbered(kind fsm.Kind, number uint32) fsm.Ref {
	return fsm.Ref{Kind: kind, ID: fsm.ID(binary.BigEndian.AppendUint32(nil, number))}
}

// partWriter cuts a backup into records. It always keeps the last part back, for a final call of addPart.
type partWriter struct {
	records *fsm.RecordWriter
	pending bytes.Buffer
	added   uint32
}

func (w *partWriter) Write(p []byte) (int, error) {
	w.pending.Write(p)
	for w.pending.Len() > partSize {
		if err := w.addPart(); err != nil {
			return 0, err
		}
	}
	return len(p), nil
}

func (w *partWriter) addPart() error {
	ref := numbered(fsm.KindMaterial, w.added)
	w.added++
	return w.records.Add(ref, 1, w.pending.Next(partSize))
}

func isWrapper(m *Manifest, proof []byte) bool {
	return strings.HasSuffix(m.Version, wrappedSuffix) && bytes.HasSuffix(proof, make([]byte, sha256.Size))
}

// unwrap opens the backup inside the wrapper f. The backup is read in place.
func (f *File) unwrap() (*File, error) {
	parts, err := fsm.LocateBodies(f.snapshot, fsm.KindMaterial)
	if err != nil {
		return nil, err
	}
	var size int64
	for i, part := range parts {
		if size != int64(i)*partSize {
			return nil, fmt.Errorf("%w: a part of it has the wrong size", ErrFile)
		}
		size += part.Size()
	}
	return openFrame(partReader(parts), size)
}

// partReader joins the parts of a backup. All but the last have partSize bytes.
type partReader []*io.SectionReader

func (parts partReader) ReadAt(p []byte, offset int64) (int, error) {
	done := 0
	for done < len(p) {
		at := offset + int64(done)
		if at/partSize >= int64(len(parts)) {
			return done, io.EOF
		}
		want := min(len(p)-done, int(partSize-at%partSize))
		n, err := parts[at/partSize].ReadAt(p[done:done+want], at%partSize)
		done += n
		if n < want {
			return done, err
		}
	}
	return done, nil
}
