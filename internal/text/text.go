// Package text reads files that people have written and saved: policies, shares, PEM certificates and keys, base64 and
// configuration. Editors, Windows and spreadsheets add byte order marks, save as UTF-16, or concatenate files in ways
// that make other parsers silently skip a part. Data that is encrypted, signed or imported as raw bytes is not text and
// does not pass through this package.
//
// The package also handles output: EscapeInvisible makes text safe to print, because a terminal interprets some
// characters as commands.
package text

import (
	"bytes"
	"encoding/pem"
	"errors"
	"fmt"
	"regexp"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

var (
	laterMark   = []byte("\n\uFEFF")
	replacement = []byte("\uFFFD") // what the decoder makes of a broken code unit
)

// Decode returns a copy of raw in UTF-8, without byte order marks, also where files were concatenated. Wipe the copy of
// a secret too. The error suggests a fix and is meant to follow the file's name.
func Decode(raw []byte) ([]byte, error) {
	decoded, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), raw)
	switch {
	case err != nil, bytes.Count(decoded, replacement) > bytes.Count(raw, replacement):
		err = errors.New("is truncated or damaged UTF-16: save it as UTF-8")
	case bytes.IndexByte(decoded, 0) >= 0:
		err = errors.New("is binary, or UTF-16 without a byte-order mark: save it as UTF-8")
	case !bytes.Contains(decoded, laterMark):
		return decoded, nil
	}

	defer clear(decoded)
	if err != nil {
		return nil, err
	}
	return bytes.ReplaceAll(decoded, laterMark, []byte("\n")), nil
}

var (
	pemBegin, pemEnd = []byte("-----BEGIN "), []byte("-----END ")

	// joinedBlocksPattern matches the point where a file without a final newline was joined to the next file.
	joinedBlocksPattern = regexp.MustCompile("-----[" + blanks + "]*-----BEGIN ")
)

// blanks holds the characters that editors and web pages leave around a line.
const blanks = " \t\u00a0\uFEFF"

// PEM is like Decode, but also normalizes PEM blocks to the layout of RFC 7468, with no blanks around a line and each
// block on its own lines. This matters because encoding/pem silently skips any other block. Damaged blocks are left in
// place, so that stored data stays readable.
func PEM(raw []byte) ([]byte, error) {
	decoded, err := Decode(raw)
	if err != nil || !bytes.Contains(decoded, pemBegin) {
		return decoded, err
	}
	defer clear(decoded)
	decoded = joinedBlocksPattern.ReplaceAll(decoded, []byte("-----\n-----BEGIN "))
	decoded = bytes.ReplaceAll(decoded, []byte("\r\n"), []byte("\n"))
	lines := bytes.Split(bytes.ReplaceAll(decoded, []byte("\r"), []byte("\n")), []byte("\n"))
	for i, line := range lines {
		lines[i] = bytes.Trim(line, blanks)
	}
	return bytes.Join(lines, []byte("\n")), nil
}

// StrictPEM is like PEM, but rejects a damaged block. Use it for new input. Parsers skip a damaged block silently, so
// nobody would notice the damage until the block is needed.
func StrictPEM(raw []byte) ([]byte, error) {
	blocks, err := PEM(raw)
	if err != nil {
		return nil, err
	}
	if bytes.IndexByte(raw, 0) >= 0 && bytes.Contains(raw, pemBegin) {
		return nil, errors.New("begins in UTF-16 and continues in UTF-8: save each part as UTF-8")
	}
	number, start, at := 1, -1, 0 // start is -1 between blocks
	for line := range bytes.Lines(blocks) {
		switch {
		case bytes.HasPrefix(line, pemBegin):
			if start >= 0 {
				return nil, errDamagedBlock(number, "has no END line")
			}
			start = at
		case bytes.HasPrefix(line, pemEnd):
			if start < 0 {
				return nil, errDamagedBlock(number, "has no BEGIN line")
			}
			block, _ := pem.Decode(blocks[start : at+len(line)])
			if block == nil {
				return nil, errDamagedBlock(number, "is not base64 between matching BEGIN and END lines")
			}
			clear(block.Bytes) // The block may be a private key.
			number, start = number+1, -1
		}
		at += len(line)
	}
	if start >= 0 {
		return nil, errDamagedBlock(number, "has no END line")
	}
	return blocks, nil
}

func errDamagedBlock(number int, how string) error {
	return fmt.Errorf("is damaged: PEM block %d %s; copy it again, or remove it", number, how)
}

// ReadPEM reads a file and normalizes it with the function PEM. It does not reject damaged blocks, so that a node can
// warn about them and still start.
func ReadPEM(file string) ([]byte, error) {
	raw, err := ReadFile(file, MaxFileBytes)
	if err != nil {
		return nil, err
	}
	defer clear(raw)
	blocks, err := PEM(raw)
	if err != nil {
		return nil, fmt.Errorf("%s %w", file, err)
	}
	return blocks, nil
}
