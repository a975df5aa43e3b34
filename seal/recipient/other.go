package recipient

import (
	"bytes"
	"errors"
	"regexp"
	"slices"
)

// unsupported returns the error for a key that is good, but of the wrong kind.
func unsupported(kind string) error {
	return errors.New("holds " + kind + ", which is not supported: use a " + expectedKeyTypes)
}

// RefuseOtherFormat returns an error if a file is in a known format that has no usable keys. See Lines for its text.
func RefuseOtherFormat(file []byte) error {
	// An OpenPGP packet of a public key: the tag, a length of one or two bytes, and the version.
	isPacket := len(file) > 3 && slices.Contains([]byte{0x98, 0x99, 0xc6}, file[0]) &&
		slices.ContainsFunc(file[2:4], func(version byte) bool { return version >= 4 && version <= 6 })
	has := func(header string) bool { return bytes.Contains(file, []byte(header)) }
	switch {
	case isPacket, has("-----BEGIN PGP PUBLIC KEY"):
		return unsupported("a PGP key")
	case has("---- BEGIN SSH2 PUBLIC KEY"):
		return unsupported("an SSH key in the format of RFC 4716 ('ssh-keygen -i -f FILE' converts it)")
	case has("-----BEGIN PUBLIC KEY"), has("-----BEGIN RSA PUBLIC KEY"), has("-----BEGIN CERTIFICATE"):
		return unsupported("a PEM public key or certificate")
	}
	return nil
}

// otherKinds lists the one-line keys to which no share is encrypted. The library could encrypt to a tagged key, but it
// is unconfirmed that hardware plugins can decrypt the result.
var otherKinds = []struct {
	start *regexp.Regexp
	name  string
}{
	{regexp.MustCompile(`^age1yubikey1`), "a key of age-plugin-yubikey"},
	{regexp.MustCompile(`^age1tag(pq)?1`), "a tagged age key for hardware (age1tag1...)"},
	{regexp.MustCompile(`^age1[a-z][-a-z0-9]{1,15}1[a-z0-9]{50}`), "a key of an age plugin"},
	{regexp.MustCompile(`^sk-(ssh|ecdsa)-`), "an SSH key on a FIDO security key"},
	{regexp.MustCompile(`^ecdsa-sha2-`), "an ECDSA key for SSH"},
	{regexp.MustCompile(`^ssh-dss `), "a DSA key for SSH"},
	{regexp.MustCompile(`^ssh-\w+-cert-`), "an SSH certificate"},
}

func otherKind(line string) string {
	const classicLength = 62 // A "1" in such a key is a typing error, and not the end of a plugin's name.
	if postQuantum(line) || len(line) == classicLength {
		return ""
	}
	for _, k := range otherKinds {
		if k.start.MatchString(line) {
			return k.name
		}
	}
	return ""
}
