package archive

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/lockstep-kms/lockstep/fsm"
)

// LoadStream is like Load, for a whole backup that is read once from its start. It does not accept a wrapper.
func LoadStream(backup io.Reader, how fsm.Loading) (*fsm.FSM, *Manifest, error) {
	r := bufio.NewReader(backup)
	head := make([]byte, len(magic))
	if _, err := io.ReadFull(r, head); err != nil {
		return nil, nil, err
	}
	if string(head) != magic {
		return nil, nil, fmt.Errorf("%w: it has no backup header", ErrFile)
	}

	hash := sha256.New()
	state := fsm.New(fsm.Options{Fatal: func(error) {}})
	how.Followed = true
	if err := state.Load(io.TeeReader(r, hash), how); err != nil {
		return nil, nil, err
	}

	m, err := readTrailer(r)
	if err != nil {
		return nil, nil, err
	}
	c, err := SealConfig(state.View())
	if err != nil {
		return nil, nil, err
	}
	return state, m, m.checkState(state.View().Summary(), c, hash)
}

// readTrailer reads everything after the snapshot.
func readTrailer(r io.Reader) (*Manifest, error) {
	rest, err := io.ReadAll(io.LimitReader(r, maxManifestSize+trailerSize+1))
	if err != nil {
		return nil, err
	}
	if len(rest) < trailerSize {
		return nil, fmt.Errorf("%w: the end of the file is missing", ErrFile)
	}

	proof := rest[:len(rest)-8]
	end := binary.BigEndian.AppendUint32(nil, crc32.Checksum(proof, castagnoli))
	if !bytes.HasSuffix(rest, binary.BigEndian.AppendUint32(end, uint32(len(proof)-sha256.Size))) {
		return nil, fmt.Errorf("%w: its manifest is damaged", ErrFile)
	}
	return ManifestOf(proof)
}
