package volumecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"uuid"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
)

// volume is a device together with the cluster that holds its key.
type volume struct {
	*device
	app *cli.App
}

// dataKey is a decrypted data key, together with the LUKS2 token that stores it and the key slot that it opens.
type dataKey struct {
	*token
	slot       string
	passphrase secret.Bytes
}

func (v *volume) report(h *header, keyID, result string) *report {
	return &report{Device: v.path, UUID: h.uuid, Name: h.name, KeyID: keyID, Result: result}
}

// connect returns a client for the region of key.
func (v *volume) connect(key string) (*client.Client, error) {
	if ref, err := kms.ParseKeyRef(key); err == nil && ref.Scope.Region != "" {
		return v.app.ConnectIn(ref.Scope.Region)
	}
	return v.app.Connect()
}

// generate creates a data key. It discards the plaintext from GenerateDataKey and calls Decrypt instead, which is the
// call that opens the volume later. A missing permission to decrypt is thus noticed before the device is modified.
func (v *volume) generate(ctx context.Context, key, uuid, slot string) (*dataKey, error) {
	c, err := v.connect(key)
	if err != nil {
		return nil, err
	}
	t := &token{Type: tokenType, Version: tokenVersion, Keyslots: []string{slot}, Volume: uuid}
	made, err := c.GenerateDataKey(ctx, &kms.GenerateDataKeyRequest{KeyID: key, KeySpec: kms.DataKeyAES256,
		EncryptionContext: t.encryptionContext()})
	if err != nil {
		return nil, err
	}
	clear(made.Plaintext)
	t.KeyID, t.Ciphertext = made.KeyID, made.CiphertextBlob
	passphrase, err := v.decrypt(ctx, t, "")
	return &dataKey{t, slot, passphrase}, err
}

// decrypt returns the passphrase in t. If key is not empty, the passphrase must be encrypted with that key.
func (v *volume) decrypt(ctx context.Context, t *token, key string) (secret.Bytes, error) {
	c, err := v.connect(t.KeyID)
	if err != nil {
		return nil, err
	}
	answer, err := c.Decrypt(ctx, &kms.DecryptRequest{KeyID: cmp.Or(key, t.KeyID), CiphertextBlob: t.Ciphertext,
		EncryptionContext: t.encryptionContext()})
	if err != nil {
		return nil, err
	}
	return secret.Bytes(answer.Plaintext), nil
}

// unlock returns the data key of the first token that opens its slot. There can be several tokens after an interrupted
// rotation.
func (v *volume) unlock(ctx context.Context, tokens []*token, key string) (*dataKey, error) {
	var failures []error
	for _, t := range tokens {
		for _, slot := range t.Keyslots {
			passphrase, err := v.decrypt(ctx, t, key)
			if err != nil {
				failures = append(failures, err)
				break
			}
			fits, err := v.opensSlot(slot, passphrase)
			if fits {
				return &dataKey{t, slot, passphrase}, nil
			}
			passphrase.Wipe()
			failures = append(failures, cmp.Or(err, fmt.Errorf("the data key in LUKS2 header token %s does not open "+
				"key slot %s", t.id, slot)))
		}
	}
	if len(failures) == 0 {
		return nil, fmt.Errorf("%s has no usable Lockstep token (encrypted data key) in its LUKS2 header. If the "+
			"device ever held data, do not format it: use its header backup or recovery key, or run 'lockstep volume "+
			"bind' with its passphrase", v.path)
	}
	return nil, fmt.Errorf("cannot unlock %s: %w", v.path, errors.Join(failures...))
}

// storeToken writes the token of k, and then verifies that the device holds enough to open the volume.
func (v *volume) storeToken(ctx context.Context, k *dataKey) (*header, error) {
	if err := v.addToken(k.token); err != nil {
		return nil, err
	}
	h, err := v.header()
	if err != nil {
		return nil, err
	}
	stored := slices.DeleteFunc(slices.Clone(h.tokens), func(t *token) bool { return !slices.Contains(t.Keyslots, k.slot) })
	proven, err := v.unlock(ctx, stored, "")
	if err != nil {
		return nil, err
	}
	proven.passphrase.Wipe()
	k.id = proven.id
	return h, nil
}

func (v *volume) format(ctx context.Context, key, name string, overwrite bool) (*report, error) {
	if err := v.acquireLock(); err != nil {
		return nil, err
	}
	defer v.lock.Close()
	id := uuid.NewV4().String()
	k, err := v.generate(ctx, key, id, "0")
	if err != nil {
		return nil, err
	}
	defer k.passphrase.Wipe()
	// Check the device only now, because it may have changed during the calls to the cluster.
	if err := v.checkFormattable(overwrite); err != nil {
		return nil, err
	}
	// cryptsetup refuses to format a block device that is in use, but it would format an image file that is in use.
	if name, err := v.mappedName(); err != nil || name != "" {
		return nil, cmp.Or(err, fmt.Errorf("%s is open as %s%s, so it was not changed", v.path, mapperDir, name))
	}
	args := []string{"luksFormat", v.path, "--batch-mode", "--type=luks2", "--cipher=aes-xts-plain64", "--key-size=512",
		"--key-file=-", "--key-slot=" + k.slot, "--uuid=" + id, "--label=" + labelPrefix + cmp.Or(name, id)}
	if err := v.run(k.passphrase, append(args, noStretching...)...); err != nil {
		return nil, err
	}
	h, err := v.storeToken(ctx, k)
	if err != nil {
		return nil, fmt.Errorf("formatting did not finish: %w", err)
	}
	return v.report(h, k.KeyID, "formatted"), nil
}

const mapperDir = "/dev/mapper/"

type openOptions struct {
	key, name        string
	readOnly, dryRun bool
}

func (v *volume) open(ctx context.Context, o openOptions) (*report, error) {
	h, err := v.header()
	if err != nil {
		return nil, err
	}
	k, err := v.unlock(ctx, h.tokens, o.key)
	if err != nil {
		return nil, errors.Join(h.tokenErr, err)
	}
	defer k.passphrase.Wipe()
	h.name = cmp.Or(o.name, h.name)
	if o.dryRun {
		return v.report(h, k.KeyID, "would open"), nil
	}
	r := v.report(h, k.KeyID, "opened")
	r.Path = mapperDir + h.name
	switch name, err := v.mappedName(); {
	case err != nil:
		return nil, err
	case name == h.name && !o.readOnly:
		r.Result = "already open"
		return r, nil
	case name != "":
		return nil, fmt.Errorf("%s is already open as %s%s: close it first", v.path, mapperDir, name)
	}
	args := []string{"open", v.path, h.name, noTokens, "--key-file=-", "--key-slot=" + k.slot}
	if o.readOnly {
		args = append(args, "--readonly")
	}
	if err := v.run(k.passphrase, args...); err != nil {
		return nil, fmt.Errorf("the key is correct, but opening the volume also needs root, dm-crypt in the kernel "+
			"and an unused --name: %w", err)
	}
	return r, nil
}

func (v *volume) close() (*report, error) {
	h, err := v.header()
	if err != nil {
		return nil, err
	}
	name, err := v.mappedName()
	if err != nil {
		return nil, err
	}
	if name == "" {
		return v.report(h, "", "not open"), nil
	}
	h.name = name
	return v.report(h, "", "closed"), v.run(nil, "close", "--", name)
}
