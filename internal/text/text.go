// Package text reads what people wrote and saved: policies, shares, certificates and keys in PEM, base64, configuration. Editors, Windows
// and spreadsheets put a byte order mark in front of it, save it in UTF-16, or glue files together so that other readers silently skip a
// part. Data that is encrypted, signed or imported as bytes is no text, and does not go through this package.
//
// Shown is for the other direction: it makes text safe to print, since a terminal obeys some of what people type.
package text

import (
	"bytes"
	"encoding/binary"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"regexp"
	"unicode/utf16"
	"unicode/utf8"
)

// mark is the byte-order mark in UTF-8.
var mark = []byte("\uFEFF")

// Decode returns text in UTF-8 without byte-order marks, which also stand inside of files that were put together of several.
// UTF-16 is known by its mark. The error says what to do, for whoever names the file.
func Decode(raw []byte) ([]byte, error) {
	var order binary.ByteOrder
	switch {
	case bytes.HasPrefix(raw, []byte{0xff, 0xfe}):
		order = binary.LittleEndian
	case bytes.HasPrefix(raw, []byte{0xfe, 0xff}):
		order = binary.BigEndian
	case bytes.IndexByte(raw, 0) >= 0:
		return nil, errors.New("is no text, or UTF-16 without a byte-order mark: save it as UTF-8")
	}
	if order != nil {
		if len(raw)%2 != 0 {
			return nil, errors.New("is UTF-16 that was cut off: save it as UTF-8")
		}
		units := make([]uint16, len(raw)/2)
		for i := range units {
			units[i] = order.Uint16(raw[2*i:])
		}
		raw = make([]byte, 0, len(raw)/2)
		for _, r := range utf16.Decode(units) {
			raw = utf8.AppendRune(raw, r)
		}
		clear(units)
	}
	raw = bytes.TrimPrefix(raw, mark)
	if bytes.Contains(raw, mark) {
		raw = bytes.ReplaceAll(raw, append([]byte("\n"), mark...), []byte("\n"))
	}
	return raw, nil
}

var (
	begin, end = []byte("-----BEGIN "), []byte("-----END ")

	// glued is where a file without a final newline was joined to the next one.
	glued = regexp.MustCompile("-----[" + blanks + "]*-----BEGIN ")
)

// blanks are what editors and web pages leave around a line.
const blanks = " \t\u00a0\uFEFF"

// PEM is Decode for PEM blocks. It lays them out as RFC 7468 has them, with nothing around a line and each block on lines of its own,
// because encoding/pem skips any other block without a word. It leaves damaged blocks in place: what is stored must stay readable.
func PEM(raw []byte) ([]byte, error) {
	decoded, err := Decode(raw)
	if err != nil || !bytes.Contains(decoded, begin) {
		return decoded, err
	}
	decoded = glued.ReplaceAll(decoded, []byte("-----\n-----BEGIN "))
	decoded = bytes.ReplaceAll(decoded, []byte("\r\n"), []byte("\n"))
	lines := bytes.Split(bytes.ReplaceAll(decoded, []byte("\r"), []byte("\n")), []byte("\n"))
	for i, line := range lines {
		lines[i] = bytes.Trim(line, blanks)
	}
	return bytes.Join(lines, []byte("\n")), nil
}

// WholePEM is PEM for new input. It refuses a damaged block, which would otherwise be missed only on the day when it is needed.
func WholePEM(raw []byte) ([]byte, error) {
	blocks, err := PEM(raw)
	if err != nil {
		return nil, err
	}
	if bytes.IndexByte(raw, 0) >= 0 && bytes.Contains(raw, begin) {
		return nil, errors.New("begins in UTF-16 and goes on in UTF-8: take each part and save it as UTF-8")
	}
	number, start, at := 1, -1, 0 // start is -1 between blocks
	for line := range bytes.Lines(blocks) {
		switch {
		case bytes.HasPrefix(line, begin):
			if start >= 0 {
				return nil, damaged(number, "has no END line")
			}
			start = at
		case bytes.HasPrefix(line, end):
			if start < 0 {
				return nil, damaged(number, "has no BEGIN line")
			}
			block, _ := pem.Decode(blocks[start : at+len(line)])
			if block == nil {
				return nil, damaged(number, "is not base64 between matching BEGIN and END lines")
			}
			clear(block.Bytes) // it may be a private key
			number, start = number+1, -1
		}
		at += len(line)
	}
	if start >= 0 {
		return nil, damaged(number, "has no END line")
	}
	return blocks, nil
}

func damaged(number int, how string) error {
	return fmt.Errorf("is damaged: PEM block %d %s; copy it again, or take it out", number, how)
}

// ReadPEM is PEM of a file. It does not refuse damaged blocks: a node warns of them, and starts.
func ReadPEM(file string) ([]byte, error) {
	raw, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	blocks, err := PEM(raw)
	if err != nil {
		return nil, fmt.Errorf("%s %w", file, err)
	}
	return blocks, nil
}
