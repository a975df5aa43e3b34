package gate

import (
	"encoding/binary"
	"encoding/hex"
	"errors"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/seal"
)

// grantPurpose labels encrypted grant tokens, so that a token of another kind is not accepted as one.
const grantPurpose = "grant"

// grantTokenFormat is the first byte of a grant token's plaintext. The account, region, key id and grant id follow,
// each preceded by a 2-byte length. The token is this plaintext, encrypted and then hex-encoded.
const grantTokenFormat = 1

// SealGrantToken returns an encrypted token that identifies a grant.
func (r *Request) SealGrantToken(g *kms.Grant) (string, error) {
	plain := []byte{grantTokenFormat}
	for _, s := range []string{g.Scope.Account, g.Scope.Region, g.KeyID, g.ID} {
		plain = binary.BigEndian.AppendUint16(plain, uint16(len(s)))
		plain = append(plain, s...)
	}
	token, err := r.View.SealToken(grantPurpose, nil, plain)
	return hex.EncodeToString(token), err
}

// OpenGrantToken decrypts a grant token and returns the account and region, key id and grant id in it.
func (r *Request) OpenGrantToken(token string) (s kms.Scope, keyID, grantID string, err error) {
	invalid := kms.Errorf(kms.CodeInvalidGrantToken, "A grant token was not issued by this cluster.")
	raw, err := hex.DecodeString(token)
	if err != nil {
		return s, "", "", invalid
	}
	plain, err := r.View.OpenToken(grantPurpose, nil, raw)
	if err != nil {
		if errors.Is(err, seal.ErrOpen) {
			err = invalid
			if r.View.HasRetiredTerm(raw) {
				err = kms.Errorf(kms.CodeInvalidGrantToken, "The grant token was issued before a rekey and is no "+
					"longer valid. Specify the key and the grant ID instead.")
			}
		}
		return s, "", "", err
	}
	var parts [4]string
	if len(plain) == 0 || plain[0] != grantTokenFormat {
		return s, "", "", invalid
	}
	rest := plain[1:]
	for i := range parts {
		if len(rest) < 2 || len(rest)-2 < int(binary.BigEndian.Uint16(rest)) {
			return s, "", "", invalid
		}
		n := 2 + int(binary.BigEndian.Uint16(rest))
		parts[i], rest = string(rest[2:n]), rest[n:]
	}
	return kms.Scope{Account: parts[0], Region: parts[1]}, parts[2], parts[3], nil
}

// CheckGrantTokens returns an error if any of the request's grant tokens is invalid. It skips a token whose encryption
// key has been retired from the keyring, because such a token cannot be checked. Skipping is harmless: a grant applies
// with or without its token.
func (r *Request) CheckGrantTokens() error {
	for _, t := range r.tokens {
		if raw, err := hex.DecodeString(t); err == nil && r.View.HasRetiredTerm(raw) {
			continue
		}
		if _, _, _, err := r.OpenGrantToken(t); err != nil {
			return err
		}
	}
	return nil
}
