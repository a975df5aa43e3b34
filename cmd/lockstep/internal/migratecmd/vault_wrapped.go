package migratecmd

import (
	"context"
	"crypto/rand"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
)

// Vault wraps material only under a transit key of its own, so the cluster's public key is stored there for a moment.
const (
	vaultTempKeyPrefix = "lockstep-migrate-"
	vaultTempKeyType   = "rsa-3072"
	// A temporary key of this age belongs to no run that is still going on.
	vaultTempKeyLife = time.Hour
)

var vaultTempKeyName = regexp.MustCompile("^" + vaultTempKeyPrefix + "[a-z2-7]{26}$")

// exportWrapped returns the versions of a key, encrypted under the 3072-bit RSA public key spki.
func (s *vaultServer) exportWrapped(ctx context.Context, name string, spki []byte,
	o *vaultOutcome) (map[int][]byte, error) {
	temporary := vaultTempKeyPrefix + strings.ToLower(rand.Text())
	public := string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: spki}))
	lasting := context.WithoutCancel(ctx) // An interruption must not leave the temporary key behind.
	err := s.call(lasting, http.MethodPut, "keys/"+temporary+"/import",
		map[string]any{"type": vaultTempKeyType, "public_key": public}, nil)
	switch vaultStatus(err) {
	case http.StatusForbidden, http.StatusNotFound, http.StatusMethodNotAllowed:
		return nil, withWrappingAdvice(err)
	}
	exists := err == nil
	defer func() {
		if err := s.removeTemporaryKey(lasting, temporary, exists); err != nil {
			o.addWarning("The temporary public key %s may be left in Vault, and can be deleted: %s", temporary,
				cli.OneLine(err))
		}
	}()
	// The key exists already if the answer to an earlier try was lost.
	if err != nil && !strings.Contains(err.Error(), "existing key") {
		return nil, withWrappingAdvice(err)
	}
	// A standby serves this read from its own copy, which gets the temporary key a moment later.
	isBehind := func(err error) bool {
		return s.mayPass(err) || strings.Contains(err.Error(), "no such destination key")
	}
	var data struct{ Keys map[int][]byte }
	err = s.retry(ctx, isBehind, func() error {
		return s.callOnce(ctx, http.MethodGet, "byok-export/"+temporary+"/"+url.PathEscape(name), nil, &data)
	})
	return data.Keys, withWrappingAdvice(err)
}

// withWrappingAdvice adds the remedy for a failed wrapped export. It advises an export in clear only where Vault says
// that it cannot wrap.
func withWrappingAdvice(err error) error {
	switch status := vaultStatus(err); {
	case status == 0:
		return err
	case status == http.StatusForbidden:
		return fmt.Errorf("%w. The token needs read on byok-export/*, and create, update and delete on keys/%s*",
			err, vaultTempKeyPrefix)
	case strings.Contains(err.Error(), "unsupported path"), strings.Contains(err.Error(), "unknown key type"),
		strings.Contains(err.Error(), "ciphertext"): // Before it had public keys, Vault asked for a ciphertext.
		return fmt.Errorf("%w. This Vault cannot wrap the key: you can use --by export instead, which passes the key "+
			"through this machine in plaintext",
			err)
	case status == http.StatusBadRequest:
		return err
	}
	return fmt.Errorf("%w. Run the command again, if possible with the URL of the active Vault node", err)
}

// removeTemporaryKey deletes a key. A standby judges both steps by its own copy, which may not have the key yet
// although it exists, or not yet allow its deletion.
func (s *vaultServer) removeTemporaryKey(ctx context.Context, name string, exists bool) error {
	isMissing := func(err error) bool {
		return vaultStatus(err) == http.StatusBadRequest &&
			(strings.Contains(err.Error(), "no existing key") || strings.Contains(err.Error(), "not found"))
	}
	isBehind := func(err error) bool {
		return s.mayPass(err) || exists && isMissing(err) || strings.Contains(err.Error(), "deletion is not allowed")
	}
	err := s.retry(ctx, isBehind, func() error {
		return s.callOnce(ctx, http.MethodPut, "keys/"+name+"/config", map[string]any{"deletion_allowed": true}, nil)
	})
	if err == nil {
		err = s.retry(ctx, isBehind, func() error { return s.callOnce(ctx, http.MethodDelete, "keys/"+name, nil, nil) })
	}
	if !exists && isMissing(err) {
		return nil
	}
	return err
}

// sweepTemporaryKeys removes the temporary keys that killed runs have left among names. It is a courtesy, so a failure
// is ignored.
func (s *vaultServer) sweepTemporaryKeys(ctx context.Context, names []string) {
	for _, name := range names {
		var key struct {
			Type     string
			Imported bool `json:"imported_key"`
			Keys     map[int]struct {
				Created time.Time `json:"creation_time"`
			}
		}
		if !vaultTempKeyName.MatchString(name) || s.get(ctx, "keys/"+name, &key) != nil {
			continue
		}
		created := key.Keys[1].Created
		if key.Type == vaultTempKeyType && key.Imported && len(key.Keys) == 1 && !created.IsZero() &&
			time.Since(created) > vaultTempKeyLife {
			_ = s.removeTemporaryKey(ctx, name, false)
		}
	}
}

// discardIfEmpty undoes the creation of a key whose import has failed, so that its name does not answer with errors
// where clients expect a key or none. A key that has any material stays, and the next run completes it.
func (m *vaultMigration) discardIfEmpty(ctx context.Context, id, alias string, o *vaultOutcome) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), vaultTimeout)
	defer cancel()
	a, err := m.cluster.DescribeKey(ctx, &kms.DescribeKeyRequest{KeyID: id})
	if err != nil || a.Key.KeyState != kms.StatePendingImport {
		return
	}
	// The deletion comes first, since it makes the key refuse the material of a run beside this one.
	if _, err = m.cluster.ScheduleKeyDeletion(ctx, &kms.ScheduleKeyDeletionRequest{KeyID: id}); err != nil {
		o.addNote("%s has no key material until the next run imports it: %s", alias, cli.OneLine(err))
		return
	}
	if err = m.cluster.DeleteAlias(ctx, &kms.DeleteAliasRequest{AliasName: alias}); err != nil {
		o.addNote("Before the next run, delete the alias that the failed import created: 'lockstep "+
			"alias delete %s'", alias)
	}
}
