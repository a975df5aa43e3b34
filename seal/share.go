package seal

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"

	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/internal/sharetext"
	"github.com/lockstep-kms/lockstep/kms"
)

// A share has this binary layout:
//
//	+-----------+-----------------------+----------+-----+-----+-----+------+
//	| version 1 | cluster fingerprint 8 | set id 8 | t 1 | n 1 | x 1 | y 32 |
//	+-----------+-----------------------+----------+-----+-----+-----+------+
//
// It is written as one bech32m string of 99 characters, with the human-readable part "lockstep". The version is 1. The
// field x is the share's number, from 1 to n, and y holds its values, one for each byte of the unseal key. The
// fingerprint is the start of SHA-256(label | 0x00 | cluster id).
const (
	shareHRP     = "lockstep"
	shareVersion = 1
	shareSize    = 52
	shareLength  = len(shareHRP) + 1 + (shareSize*8+4)/5 + bech32mChecksumLength
)

type share struct {
	fingerprint [8]byte
	set         [8]byte
	t, n, x     byte
	y           [keySize]byte
}

func (s *share) wipe() { clear(s.y[:]) }

// append appends the share's bytes to dst.
func (s *share) append(dst []byte) []byte {
	dst = append(dst, shareVersion)
	dst = append(dst, s.fingerprint[:]...)
	dst = append(dst, s.set[:]...)
	dst = append(dst, s.t, s.n, s.x)
	return append(dst, s.y[:]...)
}

// text returns the share in the text form that its holder receives.
func (s *share) text() secret.Bytes {
	raw := s.append(make([]byte, 0, shareSize))
	defer clear(raw)
	values, _ := regroup(raw, 8, 5, true) // regroup cannot fail when it pads.
	defer clear(values)
	return encodeBech32m(shareHRP, values)
}

// SharePrefix returns the prefix that all shares of a set have in common, which lets holders tell sets apart. The
// prefix is not secret. It encodes the version, the cluster's fingerprint and all but the last bit of the set ID.
func SharePrefix(clusterID [16]byte, setID [8]byte) string {
	const public = 1 + 8 + 8
	s := share{fingerprint: fingerprint(clusterID), set: setID}
	return string(s.text()[:len(shareHRP)+1+public*8/5])
}

// mac returns the MAC that the Config stores to verify a share. The share cannot be guessed from the MAC, because the
// share's value is 32 random bytes.
func (s *share) mac(salt []byte) [32]byte {
	raw := s.append(make([]byte, 0, shareSize))
	defer clear(raw)
	return [32]byte(computeMAC(salt, labelShareMAC, raw))
}

// computeMAC returns HMAC-SHA256(key, label | 0x00 | message).
func computeMAC(key []byte, label string, message []byte) []byte {
	h := hmac.New(sha256.New, key)
	h.Write([]byte(label))
	h.Write([]byte{0})
	h.Write(message)
	return h.Sum(nil)
}

// fingerprint returns the public identifier of a cluster that its shares contain.
func fingerprint(clusterID [16]byte) [8]byte {
	sum := sha256.Sum256(append([]byte(labelCluster+"\x00"), clusterID[:]...))
	return [8]byte(sum[:8])
}

// parseShare parses the text form of a share, in any layout. The error is CodeInvalidShare and never quotes the text.
func parseShare(text string) (*share, error) {
	text = sharetext.Compact(text)
	flaw := sharetext.Flaw(text)
	malformed := kms.Errorf(kms.CodeInvalidShare, "This is not a key share: %s. A share has %d characters and begins "+
		"with %s1. Previously submitted shares still count.",
		cmp.Or(flaw, "a character is missing, added or mistyped"), shareLength, shareHRP)
	if flaw != "" {
		return nil, malformed
	}

	hrp, values, err := decodeBech32m(text)
	if err != nil || hrp != shareHRP {
		return nil, malformed
	}
	defer clear(values)
	raw, err := regroup(values, 5, 8, false)
	if err != nil || len(raw) != shareSize {
		return nil, malformed
	}
	defer clear(raw)
	if raw[0] != shareVersion {
		return nil, kms.Errorf(kms.CodeInvalidShare, "This key share has format %d, which this release does not "+
			"support. Previously submitted shares still count.", raw[0])
	}
	s := &share{t: raw[17], n: raw[18], x: raw[19]}
	copy(s.fingerprint[:], raw[1:9])
	copy(s.set[:], raw[9:17])
	copy(s.y[:], raw[20:])
	if checkSplit(int(s.t), int(s.n), true) != nil || s.x == 0 || s.x > s.n {
		s.wipe()
		return nil, malformed
	}
	return s, nil
}

// CheckShare checks that text is a share of c's set. It returns the same errors as Unsealer.Submit does for an invalid
// share.
func (c Config) CheckShare(text string) error {
	s, err := c.checkShare(text)
	if err == nil {
		s.wipe()
	}
	return err
}

// checkShare parses a share and verifies that it was issued for c's cluster and set. The caller must wipe the share.
func (c Config) checkShare(text string) (*share, error) {
	s, err := parseShare(text)
	if err != nil {
		return nil, err
	}
	refuse := func(code kms.Code, message string) (*share, error) {
		s.wipe()
		return nil, kms.Errorf(code, "%s Previously submitted shares still count.", message)
	}
	switch {
	case s.fingerprint != fingerprint(c.ClusterID):
		return refuse(kms.CodeShareOtherCluster, "This key share belongs to another cluster.")
	case s.set != c.SetID:
		return refuse(kms.CodeShareSuperseded, "This key share belongs to another set of this cluster's shares. Use "+
			"the shares that begin with "+SharePrefix(c.ClusterID, c.SetID)+".")
	case int(s.x) > len(c.ShareMACs):
		return refuse(kms.CodeShareWrong, "This key share has a valid format, but it was never issued.")
	}
	mac := s.mac(c.ShareSalt[:])
	if !secret.Equal(mac[:], c.ShareMACs[s.x-1][:]) {
		return refuse(kms.CodeShareWrong, "This key share is well-formed, but its value is not the one that was issued.")
	}
	return s, nil
}
