package main

import (
	"fmt"
	"go/token"
	"strings"

	"golang.org/x/tools/cover"
)

const module = "github.com/lockstep-kms/lockstep/"

// coverage holds the blocks of all profiles, by file name relative to the top folder.
type coverage map[string][]cover.ProfileBlock

func readProfiles(names []string) (coverage, error) {
	c := coverage{}
	for _, name := range names {
		profiles, err := cover.ParseProfiles(name)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		for _, p := range profiles {
			file := strings.TrimPrefix(p.FileName, module)
			c[file] = append(c[file], p.Blocks...)
		}
	}
	return c, nil
}

// reached reports whether the statement at a position ran. It fails if no profile includes that position.
func (c coverage) reached(at token.Position) (bool, error) {
	before := func(line, column int) bool { return at.Line < line || at.Line == line && at.Column < column }
	known := false
	for _, b := range c[at.Filename] {
		if before(b.StartLine, b.StartCol) || !before(b.EndLine, b.EndCol) {
			continue
		}
		if b.Count > 0 {
			return true, nil
		}
		known = true
	}
	if !known {
		return false, fmt.Errorf("%s is in no profile: the source has changed, or -coverpkg lacks its package", at)
	}
	return false, nil
}
