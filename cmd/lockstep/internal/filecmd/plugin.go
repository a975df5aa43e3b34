package filecmd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"

	"filippo.io/age"
	"filippo.io/age/plugin"
	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
)

// recipientVersion is the first byte of a recipient's data. The name of a key follows it. An identity has no data.
const recipientVersion = 1

const pluginHelp = `age runs this program to decrypt files that are protected by a Lockstep key:

  age -d -j lockstep backup.tar.age

For details, see 'lockstep file --help'.
`

// IsPlugin reports whether the program was started under the name by which age looks for its plugin.
func IsPlugin(program string) bool {
	return strings.TrimSuffix(filepath.Base(program), ".exe") == "age-plugin-"+pluginName
}

// RunPlugin speaks age's plugin protocol on the app's standard input and output, and returns the exit status. The
// cluster's address and the identity come from the environment, as for every client command.
func RunPlugin(ctx context.Context, app *cli.App, args []string) int {
	app.ClientFlags(&cobra.Command{}) // This gives the flags their defaults.
	p, err := plugin.New(pluginName)
	if err != nil {
		fmt.Fprintf(app.Err, "lockstep: %s\n", err)
		return 1
	}
	p.SetIO(app.In, app.Out, app.Err)
	p.HandleRecipient(func(data []byte) (age.Recipient, error) {
		if len(data) < 2 || data[0] != recipientVersion {
			return nil, errors.New("invalid recipient: use the output of 'lockstep file recipient'")
		}
		return pluginKey{&clusterKey{ctx: ctx, app: app, key: string(data[1:])}}, nil
	})
	p.HandleIdentity(func(data []byte) (age.Identity, error) {
		if len(data) > 0 {
			return nil, errors.New("invalid identity: use the output of 'lockstep file identity'")
		}
		return pluginKey{&clusterKey{ctx: ctx, app: app}}, nil
	})
	p.HandleIdentityAsRecipient(func([]byte) (age.Recipient, error) {
		return nil, errors.New(`a Lockstep age identity can only decrypt, because it specifies no key: ` +
			`encrypt with -r "$(lockstep file recipient KEY)"`)
	})
	switch strings.Join(args, "=") {
	case "--age-plugin=recipient-v1":
		return p.RecipientV1()
	case "--age-plugin=identity-v1":
		return p.IdentityV1()
	case "--help", "-h":
		fmt.Fprint(app.Out, pluginHelp)
		return 0
	}
	fmt.Fprint(app.Err, pluginHelp)
	return 2
}

// pluginKey is a clusterKey whose errors are ready for age to print.
type pluginKey struct{ *clusterKey }

// Wrap implements age.Recipient.
func (k pluginKey) Wrap(fileKey []byte) ([]*age.Stanza, error) {
	stanzas, err := k.clusterKey.Wrap(fileKey)
	return stanzas, k.withAdvice(err)
}

// Unwrap implements age.Identity.
func (k pluginKey) Unwrap(stanzas []*age.Stanza) ([]byte, error) {
	fileKey, err := k.clusterKey.Unwrap(stanzas)
	return fileKey, k.withAdvice(err)
}

func (k pluginKey) withAdvice(err error) error {
	switch {
	case err == nil || errors.Is(err, age.ErrIncorrectIdentity):
		return err
	case kms.CodeOf(err) == kms.CodeUnauthenticated:
		err = fmt.Errorf("%w; check your credentials with 'lockstep whoami' in the shell that runs age", err)
	case errors.Is(err, fs.ErrNotExist):
		err = fmt.Errorf("%w; age runs its plugins in another folder, so LOCKSTEP_ variables need absolute paths", err)
	}
	return errors.New(cli.OneLine(k.app.WithAdvice(err)))
}
