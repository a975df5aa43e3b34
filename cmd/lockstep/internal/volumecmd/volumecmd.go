// Package volumecmd implements 'lockstep volume'. It manages LUKS2 volumes whose passphrase is a data key that is
// stored, encrypted, in the volume's own header.
//
// All changes to a header are made by cryptsetup, and data keys are passed to cryptsetup only through pipes. The most
// important invariant is that a key slot is removed only after its replacement has been read back from the device,
// decrypted and tested.
package volumecmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/internal/platform"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

// commands builds the commands of this package and holds their shared flags.
type commands struct {
	*cli.App
	key, name, credentials string
}

// report is the output of a command.
type report struct {
	Device string `json:"device"`
	UUID   string `json:"uuid"`
	Name   string `json:"name"`
	KeyID  string `json:"key_id,omitempty"`
	Path   string `json:"path,omitempty"` // path of the decrypted device
	Result string `json:"result"`
}

// validName matches the allowed volume names. They fit in a LUKS2 label after labelPrefix, and need no escaping in a
// path or a systemd unit name.
var validName = text.Pattern(`^[A-Za-z0-9][\w-]{0,37}$`)

// Command returns 'lockstep volume'.
func Command(app *cli.App) *cobra.Command {
	a := &commands{App: app}
	cmd := cli.Group("volume", "Encrypt disks with LUKS2 under a Lockstep key",
		`A volume is a LUKS2 device or image file whose passphrase is a data key. The
data key is stored in the volume's header, encrypted under a Lockstep key, so
the volume opens only if the Lockstep key is enabled and you have permission to
use it. These commands require Linux and cryptsetup.`,
		a.format(), a.bind(), a.open(), a.close(), a.rotate())
	cmd.PersistentFlags().StringVar(&a.key, "key", "", "ID, ARN or alias of the key that protects the volume")
	cli.CredentialsVar(cmd, &a.credentials)
	return a.ClientFlags(cmd)
}

// onVolume makes cmd take a device as its argument, and pass that device's volume to the callback.
func (a *commands) onVolume(cmd *cobra.Command, do func(context.Context, *volume) (*report, error)) *cobra.Command {
	cmd.Args = cli.Exactly("DEVICE")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if a.name != "" && !validName().MatchString(a.name) {
			return cli.UsageErrorf("--name must begin with a letter or digit, and can have at most 38 characters " +
				"(letters, digits, hyphens and underscores)")
		}
		if err := errors.Join(a.CheckOutput(), platform.Harden()); err != nil {
			return err
		}
		app, err := a.WithCredentials(a.credentials)
		if err != nil {
			return err
		}
		d, err := newDevice(args[0])
		if err != nil {
			return err
		}
		r, err := do(cmd.Context(), &volume{d, app})
		if err != nil {
			return err
		}
		return a.Print(r, func(w io.Writer) {
			cli.NonZeroPairs(w, "DEVICE", r.Device, "UUID", r.UUID, "NAME", r.Name, "KEY", r.KeyID, "PATH", r.Path,
				"RESULT", r.Result)
		})
	}
	return cmd
}

func (a *commands) format() *cobra.Command {
	cmd := &cobra.Command{Use: "format DEVICE --key KEY", Short: "Format an empty device as an encrypted volume",
		Long: `Writes a LUKS2 header with a new data key to DEVICE. The command does not
encrypt existing data. The device must be blank, unless you specify
--overwrite. Afterwards, open the volume and create a file system on it.`,
		Example: "  lockstep volume format /dev/sdb --key alias/db --name db"}
	cmd.Flags().StringVar(&a.name, "name", "", "name of the opened volume in /dev/mapper (default: its UUID)")
	overwrite := cmd.Flags().Bool("overwrite", false, "destroy any existing data on the device")
	return cli.Calls(a.onVolume(cmd, func(ctx context.Context, v *volume) (*report, error) {
		if a.key == "" {
			return nil, cli.UsageErrorf("--key is required")
		}
		return v.format(ctx, a.key, a.name, *overwrite)
	}), kms.OpGenerateDataKey.Name, kms.OpDecrypt.Name)
}

func (a *commands) bind() *cobra.Command {
	cmd := &cobra.Command{Use: "bind DEVICE --key KEY", Short: "Let the cluster unlock an existing LUKS2 volume",
		Long: `Adds a key slot with a new data key to a LUKS2 volume. You can run the command
while the volume is in use. The volume's data, label and other key slots stay as
they are. If the command is interrupted, run it again to finish.

The command needs a passphrase that opens the volume. It reads the passphrase
from a hidden prompt, from the first line of standard input, or as the whole
content of --key-file.`,
		Example: `  lockstep volume bind /dev/sdb --key alias/db
  lockstep volume bind /dev/sdb --key alias/db --key-file /root/sdb.key`}
	keyFile := cmd.Flags().String("key-file", "", "`file` with an existing passphrase or key of the volume, or - for "+
		"standard input")
	return cli.Calls(a.onVolume(cmd, func(ctx context.Context, v *volume) (*report, error) {
		if a.key == "" {
			return nil, cli.UsageErrorf("--key is required")
		}
		return v.bind(ctx, a.key, *keyFile)
	}), kms.OpGenerateDataKey.Name, kms.OpDecrypt.Name)
}

func (a *commands) open() *cobra.Command {
	cmd := &cobra.Command{Use: "open DEVICE", Short: "Unlock a volume as /dev/mapper/NAME",
		Long: `Asks the cluster to decrypt the volume's data key, and then opens the volume with
the data key. The volume's header identifies the Lockstep key to use. If you specify --key, the
command fails unless the volume is protected by that key.`,
		Example: "  lockstep volume open /dev/sdb\n  lockstep volume open /dev/sdb --dry-run"}
	var o openOptions
	cmd.Flags().StringVar(&a.name, "name", "", "open as /dev/mapper/NAME (default: the name given to 'volume format')")
	cmd.Flags().BoolVar(&o.readOnly, "read-only", false, "refuse writes to the volume")
	cli.DryRunVar(cmd, &o.dryRun)
	patience := cmd.Flags().Duration("retry-for", 0, "wait this long for a missing device or a sealed or unreachable cluster")
	return cli.Calls(a.onVolume(cmd, func(ctx context.Context, v *volume) (*report, error) {
		o.key, o.name = a.key, a.name
		return a.retry(ctx, *patience, func() (*report, error) { return v.open(ctx, o) })
	}), kms.OpDecrypt.Name)
}

// retry repeats f for up to timeout while it fails with a temporary error, as happens at boot. Any other error is
// returned immediately.
func (a *commands) retry(ctx context.Context, timeout time.Duration, f func() (*report, error)) (*report, error) {
	end := time.Now().Add(timeout)
	for pause := time.Second / 4; ; pause = min(2*pause, 10*time.Second) {
		r, err := f()
		if passing := errors.Is(err, fs.ErrNotExist) || cli.IsTransient(err); !passing || time.Until(end) <= 0 {
			return r, err
		}
		fmt.Fprintf(a.Err, "waiting: %s\n", cli.OneLine(a.WithAdvice(err)))
		select {
		case <-ctx.Done():
			return nil, err
		case <-time.After(min(pause, time.Until(end))):
		}
	}
}

func (a *commands) close() *cobra.Command {
	return a.onVolume(&cobra.Command{Use: "close DEVICE", Short: "Close an open volume",
		Long: `Removes the decrypted device and its key from the kernel. Unmount the file
system first. DEVICE is the device that you passed to 'volume open'. The command
does not need the cluster or the Lockstep key.`,
		Example: "  lockstep volume close /dev/sdb"},
		func(_ context.Context, v *volume) (*report, error) { return v.close() })
}

func (a *commands) rotate() *cobra.Command {
	cmd := &cobra.Command{Use: "rotate DEVICE", Short: "Replace a volume's data key, or move it to another key",
		Long: `Gives the volume a new data key, and then removes the old data key. The new data
key is encrypted under --key, or by default under the volume's current Lockstep
key. You can run the command while the volume is in use. The volume's data is
not rewritten. If the command is
interrupted, the volume still opens; run the command again to finish.`,
		Example: "  lockstep volume rotate /dev/sdb\n  lockstep volume rotate /dev/sdb --key alias/other"}
	return cli.Calls(a.onVolume(cmd, func(ctx context.Context, v *volume) (*report, error) { return v.rotate(ctx, a.key) }),
		kms.OpGenerateDataKey.Name, kms.OpDecrypt.Name)
}
