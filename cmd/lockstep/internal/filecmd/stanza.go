package filecmd

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"strings"
	"unicode/utf8"

	"filippo.io/age"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
)

const (
	pluginName    = "lockstep" // also the type of the stanza
	stanzaVersion = "v1"
	fileKeySize   = 16

	// Every file key is bound to this pair. So a file cannot make its reader decrypt any other kind of ciphertext, and
	// a policy can allow files alone.
	purposeName, purpose = "lockstep:purpose", "file"

	// maxStanzas limits the Lockstep stanzas of one file, because each may cost a request and an audit record.
	maxStanzas = 16
	// maxBodySize and maxContextSize are above anything that a cluster accepts.
	maxBodySize, maxContextSize = 8 << 10, 32 << 10
)

// wrappedKey is a file key under a key of the cluster. In the header of an age file, it is this stanza:
//
//	-> lockstep v1 KEY-ARN [CONTEXT]
//	CIPHERTEXT
//
// CONTEXT holds the user's pairs of the encryption context, encoded like the query of a URL. CIPHERTEXT is the result
// of Encrypt for the file key, with those pairs and lockstep:purpose=file.
type wrappedKey struct {
	arn        string
	context    map[string]string // without the purpose
	ciphertext []byte
}

func (k wrappedKey) stanza() *age.Stanza {
	s := &age.Stanza{Type: pluginName, Args: []string{stanzaVersion, k.arn}, Body: k.ciphertext}
	pairs := url.Values{}
	for name, value := range k.context {
		pairs.Set(name, value)
	}
	if len(pairs) > 0 {
		s.Args = append(s.Args, pairs.Encode())
	}
	return s
}

var (
	errHeader       = errors.New("the file's header is damaged")
	errLaterRelease = errors.New("the file was written by a later release of Lockstep: upgrade this program")
)

func parseStanza(s *age.Stanza) (k wrappedKey, err error) {
	if len(s.Args) > 0 && s.Args[0] != stanzaVersion {
		return k, errLaterRelease
	}
	if len(s.Args) < 2 || len(s.Args) > 3 || len(s.Body) == 0 || len(s.Body) > maxBodySize {
		return k, errHeader
	}
	k.arn, k.ciphertext = s.Args[1], s.Body
	if ref, err := kms.ParseKeyRef(k.arn); err != nil || ref.ID == "" || ref.Scope.Region == "" {
		return k, errHeader
	}
	if len(s.Args) == 2 {
		return k, nil
	}
	if len(s.Args[2]) > maxContextSize {
		return k, errHeader
	}
	pairs, err := url.ParseQuery(s.Args[2])
	k.context = map[string]string{}
	for name, values := range pairs {
		k.context[name] = values[0]
	}
	// Only the spelling that stanza writes is read, which rules out a name that is there twice.
	if err != nil || len(pairs) == 0 || checkContext(k.context) != nil || k.stanza().Args[2] != s.Args[2] {
		return k, errHeader
	}
	return k, nil
}

// checkContext checks the pairs that a user adds to the encryption context.
func checkContext(pairs map[string]string) error {
	for name, value := range pairs {
		if name == purposeName {
			return fmt.Errorf("the encryption context key %s is set by Lockstep: choose another name", purposeName)
		}
		if !utf8.ValidString(name) || !utf8.ValidString(value) {
			return errors.New("the encryption context is not UTF-8")
		}
	}
	return nil
}

func withPurpose(pairs map[string]string) map[string]string {
	all := map[string]string{purposeName: purpose}
	maps.Copy(all, pairs)
	return all
}

// clusterKey has the cluster wrap and unwrap file keys. It is an age.Recipient and an age.Identity, whose methods take
// no context.Context.
type clusterKey struct {
	ctx     context.Context
	app     *cli.App
	key     string            // for unwrapping, empty means the key that the file names
	context map[string]string // for unwrapping, the pairs that the file must have
	tokens  []string

	usedARN string // the key of the last call that succeeded
	failure error  // the error of the last call, without the words that age puts around it
}

// Wrap implements age.Recipient.
func (c *clusterKey) Wrap(fileKey []byte) (_ []*age.Stanza, err error) {
	defer func() { c.failure = err }()
	to, err := c.connectFor(c.key)
	if err != nil {
		return nil, err
	}
	answer, err := to.Encrypt(c.ctx, &kms.EncryptRequest{KeyID: c.key, Plaintext: fileKey,
		EncryptionContext: withPurpose(c.context), GrantTokens: c.tokens})
	if kms.CodeOf(err) == kms.CodeInvalidKeyUsage {
		return nil, fmt.Errorf("file encryption requires a key of spec %s: %w", kms.SymmetricDefault, err)
	} else if err != nil {
		return nil, err
	}
	c.usedARN = answer.KeyID
	return []*age.Stanza{wrappedKey{answer.KeyID, c.context, answer.CiphertextBlob}.stanza()}, nil
}

// Unwrap implements age.Identity. It tries the file's Lockstep stanzas in order, and reports the first one's error if
// none opens.
func (c *clusterKey) Unwrap(stanzas []*age.Stanza) (fileKey []byte, err error) {
	defer func() { c.failure = err }()
	var ours []*age.Stanza
	for _, s := range stanzas {
		if s.Type == pluginName {
			ours = append(ours, s)
		}
	}
	if len(ours) == 0 {
		return nil, age.ErrIncorrectIdentity
	}
	if len(ours) > maxStanzas {
		return nil, fmt.Errorf("the file's header names %d Lockstep keys, but the limit is %d", len(ours), maxStanzas)
	}
	var first error
	for _, s := range ours {
		fileKey, err := c.unwrap(s)
		if err == nil || cli.IsTransient(err) || kms.CodeOf(err) == kms.CodeUnauthenticated {
			return fileKey, err // The other stanzas would fail in the same way.
		}
		if first == nil {
			first = err
		}
	}
	return nil, first
}

func (c *clusterKey) unwrap(s *age.Stanza) ([]byte, error) {
	k, err := parseStanza(s)
	if err != nil {
		return nil, err
	}
	for name, want := range c.context {
		if got, ok := k.context[name]; !ok || got != want {
			return nil, fmt.Errorf("the file was not encrypted with the context %s=%s", name, want)
		}
	}
	key := c.key
	if key == "" {
		key = k.arn
	}
	to, err := c.connectFor(key)
	if err != nil {
		return nil, err
	}
	answer, err := to.Decrypt(c.ctx, &kms.DecryptRequest{KeyID: key, CiphertextBlob: k.ciphertext,
		EncryptionContext: withPurpose(k.context), GrantTokens: c.tokens})
	if err != nil {
		return nil, explainRefusal(k, err)
	}
	if len(answer.Plaintext) != fileKeySize {
		clear(answer.Plaintext)
		return nil, errHeader
	}
	c.usedARN = answer.KeyID
	return answer.Plaintext, nil
}

// explainRefusal says what a refusal of Decrypt means for a file.
func explainRefusal(k wrappedKey, err error) error {
	switch kms.CodeOf(err) {
	case kms.CodeInvalidCiphertext:
		return fmt.Errorf("the key cannot decrypt the file; the file's header may have been changed: %w", err)
	case kms.CodeIncorrectKey:
		return fmt.Errorf("the file header specifies key %s: %w", k.arn, err)
	}
	if strings.Contains(k.arn, ":key/mrk-") && !cli.IsTransient(err) && kms.CodeOf(err) != kms.CodeUnauthenticated {
		return fmt.Errorf("%w; to decrypt with a replica of the key in another region, specify the replica with "+
			"--key", err)
	}
	return err
}

// connectFor returns a client for the region of a key's ARN, or for the usual region if the key is named otherwise.
func (c *clusterKey) connectFor(key string) (*client.Client, error) {
	if ref, err := kms.ParseKeyRef(key); err == nil && ref.Scope.Region != "" {
		return c.app.ConnectIn(ref.Scope.Region)
	}
	return c.app.Connect()
}
