package filecmd

import (
	"errors"
	"fmt"
	"os"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/outfile"
)

// This file decides what becomes of a file that --out replaces. It may be the last copy of its content, and nothing
// here can tell that the input is a dump that broke off, or is older than the file. So the file is kept under another
// name, unless the user has given it up with --overwrite.

// checkTarget refuses to encrypt over a file that is not encrypted, which happens when --in and --out are mixed up.
func (j *job) checkTarget(target string) error {
	if info, err := os.Stat(target); !j.encrypts || j.overwrite || err != nil || info.Size() == 0 {
		return nil
	}
	f, err := os.Open(target)
	if err != nil {
		return err
	}
	defer f.Close()
	if _, err := openAge(f); err != nil {
		return fmt.Errorf("%s exists and is not an encrypted file: check --in and --out, or use --overwrite "+
			"to destroy it", j.out)
	}
	return nil
}

// replace runs when the new content is whole.
func (j *job) replace(f *outfile.File) error {
	old, err := os.Stat(j.out)
	differs := err == nil && old.Size() > 0 && old.Size() != j.written.Load()
	if differs && j.read.Load() == 0 && (j.overwrite || isStandard(j.in)) {
		return errors.New("the input is empty: --in may be missing, or the program before the pipe may have failed. " +
			"If the empty input is intended, remove the output file first")
	}
	if j.kept, err = f.Commit(!j.overwrite); errors.Is(err, outfile.ErrCannotKeep) {
		return fmt.Errorf("%w: copy the file elsewhere if you need it, and then use --overwrite", err)
	}
	return err
}
