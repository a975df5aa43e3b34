package filecmd

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"

	"filippo.io/age"
	"filippo.io/age/armor"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/lockstep-kms/lockstep/internal/text"
)

const ageIntro = "age-encryption.org/"

// encrypt writes the age file of a plaintext. After an error it leaves out the last part, so that nobody can take what
// was written for a whole file.
func encrypt(out io.Writer, in io.Reader, key *clusterKey, armored bool) error {
	finish := func() error { return nil }
	if armored {
		lines := bufio.NewWriterSize(out, 64<<10)
		encoder := armor.NewWriter(lines)
		out, finish = encoder, func() error { return errors.Join(encoder.Close(), lines.Flush()) }
	}
	w, err := age.Encrypt(out, key)
	if key.failure != nil {
		return key.failure
	} else if err != nil {
		return err
	}
	if _, err := io.Copy(w, in); err != nil {
		return err
	}
	if err := w.Close(); err != nil {
		return err
	}
	return finish()
}

// decrypt writes the plaintext of an age file, binary or armored. Each part of 64 KiB is checked before it is written,
// but only the end shows that none is missing.
func decrypt(out io.Writer, in io.Reader, key *clusterKey) error {
	in, err := openAge(in)
	if err != nil {
		return err
	}
	plain, err := age.Decrypt(in, key)
	if other, ok := errors.AsType[*age.NoIdentityMatchError](err); ok {
		return fmt.Errorf("the file is encrypted for a recipient of type %.40s, not under a Lockstep key: "+
			"decrypt it with age",
			other.StanzaTypes[0])
	}
	if key.failure != nil {
		return key.failure
	}
	if err == nil {
		_, err = io.Copy(out, plain)
	}
	if _, ofSystem := errors.AsType[*fs.PathError](err); err == nil || ofSystem || errors.Is(err, errNotText) {
		return err
	}
	if e, ok := errors.AsType[*armor.Error](err); ok {
		return fmt.Errorf("the armored text was truncated or modified, for example by trailing spaces (%.120s)",
			e.Error())
	}
	return fmt.Errorf("the file was truncated or modified (%.120s)", err.Error())
}

// openAge returns a reader of the binary form of an age file. For any other input it says what that seems to be.
func openAge(in io.Reader) (io.Reader, error) {
	r := bufio.NewReader(in)
	start, err := r.Peek(128)
	if err != nil && err != io.EOF {
		return nil, err
	}
	saved, _ := text.Decode(start[:len(start)&^1])
	switch {
	case len(start) == 0:
		return nil, errors.New("the input is empty")
	case bytes.HasPrefix(bytes.TrimSpace(saved), []byte(armor.Header)):
		return armor.NewReader(transform.NewReader(r, unicode.BOMOverride(transform.Nop))), nil
	case bytes.HasPrefix(start, []byte(ageIntro+"v1\n")), strings.HasPrefix(ageIntro+"v1\n", string(start)):
		return r, nil
	case bytes.Contains(saved, []byte(armor.Header)):
		return nil, errors.New("the armored file has text before its BEGIN line: remove that text")
	case bytes.HasPrefix(saved, []byte(ageIntro+"v1")), bytes.HasPrefix(start, []byte(ageIntro+"v1\r")):
		return nil, errors.New("the file was damaged by a text conversion, such as PowerShell's > or git's line " +
			"ending conversion: get the original file. To prevent such damage, encrypt with --out or --armor")
	case bytes.HasPrefix(start, []byte(ageIntro)):
		return nil, errors.New("the file uses an unsupported version of the age format")
	}
	return nil, errors.New("the input is not an age file; for the output of 'lockstep encrypt', use 'lockstep decrypt'")
}
