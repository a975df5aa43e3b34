package migratecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/migratecmd/vaultdraft"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/outfile"
	"github.com/lockstep-kms/lockstep/kms"
)

// The methods for getting keys out of Vault.
const (
	vaultByWrapping = "wrapped"
	vaultByExport   = "export"
	vaultByBackup   = "backup"
)

// vaultOptions are the flags of 'migrate vault'.
type vaultOptions struct {
	addr, mount, exportMethod, prefix, draftFile string
	files, only, rsaSignKeys, rsaDecryptKeys     []string
	accepted                                     []string
	copyHMACKeys, copyRetiredVersions, dryRun    bool
	versionKeys, verify                          bool
}

// vaultOutcome is the result of migrating one transit key.
type vaultOutcome struct {
	Name    string   `json:"name"`
	Mount   string   `json:"mount"` // the mount that has the key in the cluster
	Type    string   `json:"type,omitempty"`
	Aliases []string `json:"aliases,omitempty"`
	Result  string   `json:"result"`
	Moved   int      `json:"versions_moved"`   // versions moved by this run
	Present int      `json:"versions_present"` // versions that were already present
	Tested  bool     `json:"tested"`           // a new ciphertext from Vault was decrypted in the cluster
	Error   string   `json:"error,omitempty"`
	Notes   []string `json:"notes,omitempty"` // features that were not copied or that behave differently
	// Warnings are the differences that break applications.
	Warnings        []string `json:"warnings,omitempty"`
	Differences     []string `json:"differences,omitempty"`      // what is still not as in Vault
	NeedsExportable bool     `json:"needs_exportable,omitempty"` // nothing else keeps it from being moved
}

func (o *vaultOutcome) addWarning(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(o.Warnings, text) {
		o.Warnings = append(o.Warnings, text)
	}
}

func (o *vaultOutcome) addNote(format string, args ...any) {
	o.Notes = append(o.Notes, fmt.Sprintf(format, args...))
}

func (a commands) vault() *cobra.Command {
	var o vaultOptions
	ways := []string{vaultByWrapping, vaultByExport, vaultByBackup}
	cmd := &cobra.Command{Use: "vault [NAME...]", Short: "Copy keys and secrets from Vault or OpenBao",
		Long: `Copies the transit keys and KV entries of all mounts, with their versions, to
the same paths in Lockstep, and reports the Vault policies and roles. If you
specify key names, --mount, --prefix or --file, the command copies only transit
keys, and puts them in the Lockstep mount named transit.

It reads VAULT_ADDR, VAULT_TOKEN (or ~/.vault-token), VAULT_NAMESPACE,
VAULT_CACERT, VAULT_CAPATH, VAULT_CLIENT_CERT and VAULT_CLIENT_KEY. Keys must be
exportable in Vault, and --by selects how they are transferred:

  wrapped  encrypted by Vault with a temporary public key from this cluster
  export   in plaintext through this machine
  backup   in plaintext, with retired versions; requires allow_plaintext_backup

Run the command again after an interruption or a change in Vault. Each run
updates the keys and secrets that were copied earlier, unless they have since
been modified in Lockstep. A value that was removed from Vault is soft-deleted
in Lockstep, but never destroyed. The exit status is 1 if something could not be
read or migrated, if a copy differs from Vault, or if a policy of the token
filters the listings. If the token may read only some mounts, use --only.

The following are reported, but do not change the exit status:

- other types of secrets engine
- HMAC keys that are not copied because you omitted --hmac
- key versions below min_decryption_version, which are not copied
- soft-deleted secret versions, which are not copied
- key rotation schedules and deletion_allowed
- the warning that Lockstep produces longer ciphertexts than Vault

The following cause exit status 1 only with the flags shown:

- --draft or --verify: policies and roles that cannot be reproduced exactly
- --verify: missing or different roles, policies, secret IDs and namespaces
- --only or --verify: earlier copies that could not be compared with Vault`,
		Example: `  lockstep migrate vault --dry-run --draft access.sh
  lockstep migrate vault
  lockstep migrate vault --verify
  lockstep migrate vault --only secret/shop --only transit/orders
  lockstep migrate vault --file orders.backup`,
		RunE: func(cmd *cobra.Command, names []string) error {
			switch live := len(o.files) == 0; {
			case !slices.Contains(ways, o.exportMethod):
				return cli.UsageErrorf("--by must be wrapped, export or backup")
			case o.accepted != nil && !o.verify:
				return cli.UsageErrorf("--accept needs --verify")
			case live && o.copyRetiredVersions && o.exportMethod != vaultByBackup:
				return cli.UsageErrorf("retired versions (below min_decryption_version) can be copied only from a " +
					"backup: add --by backup")
			}
			keysOnly := len(names) > 0 || len(o.files) > 0 || o.prefix != "" || cmd.Flags().Changed("mount")
			if keysOnly && (o.only != nil || o.draftFile != "") {
				return cli.UsageErrorf("--only and --draft cannot be combined with NAME, --mount, --prefix or " +
					"--file. To select a key, use --only MOUNT/NAME")
			}
			o.dryRun = o.dryRun || o.verify
			o.mount = strings.Trim(o.mount, "/")
			return a.migrateVault(cmd.Context(), o, keysOnly, names)
		}}
	f := cmd.Flags()
	f.StringVar(&o.addr, "from", "", "Vault server `URL` (default $VAULT_ADDR)")
	f.StringArrayVar(&o.only, "only", nil, "copy only this `path`: a mount, folder, entry or key; repeatable")
	f.StringVar(&o.draftFile, "draft", "", "write a shell script to this new `file`; the script recreates the Vault "+
		"policies and roles in Lockstep")
	f.StringVar(&o.mount, "mount", "transit", "copy the keys from the transit engine at this `path`")
	f.StringVar(&o.exportMethod, "by", vaultByWrapping, "`way` to transfer keys: wrapped, export or backup")
	f.StringArrayVar(&o.files, "file", nil, "`file` with a saved backup or export of a transit key; repeatable")
	f.StringVar(&o.prefix, "prefix", "", "prefix each key's name in Lockstep with this `text`")
	f.StringSliceVar(&o.rsaDecryptKeys, "rsa-decrypt", nil,
		"`names` of RSA keys that the REST and AWS APIs should treat as decryption keys")
	f.StringSliceVar(&o.rsaSignKeys, "rsa-sign", nil,
		"`names` of RSA keys that the REST and AWS APIs should treat as signing keys (the default)")
	f.BoolVar(&o.copyHMACKeys, "hmac", false,

		"with --by wrapped: also copy HMAC keys, which pass through this machine in plaintext. With --by export or "+
			"backup: also store each HMAC key as a separate key, NAME-hmac")
	f.BoolVar(&o.versionKeys, "version-keys", false,
		"also copy each older version of a signing, RSA or HMAC key to a separate key, NAME-vN")
	f.Bool("no-version-keys", false, "do not make separate keys for older versions (the default)")
	cmd.MarkFlagsMutuallyExclusive("version-keys", "no-version-keys")
	f.BoolVar(&o.copyRetiredVersions, "retired", false, "also copy versions below min_decryption_version")
	f.BoolVar(&o.dryRun, "dry-run", false, "report only; export no key and change nothing")
	f.BoolVar(&o.verify, "verify", false, "compare keys, secrets and access rules with Vault; change nothing")
	f.StringSliceVar(&o.accepted, "accept", nil, "`IDs` of reported differences that should not make --verify fail")
	for _, other := range []string{"dry-run", "draft", "file"} {
		cmd.MarkFlagsMutuallyExclusive("verify", other)
	}
	cli.Complete(cmd, "by", ways)
	for _, live := range []string{"from", "mount", "by"} {
		cmd.MarkFlagsMutuallyExclusive("file", live)
	}
	return cli.Calls(cmd, kms.OpDescribeKey.Name, kms.OpCreateKey.Name, kms.OpListKeyRotations.Name,
		kms.OpGetParametersForImport.Name, kms.OpImportKeyMaterial.Name, kms.OpDecrypt.Name,
		kms.OpDescribeMount.Name, kms.OpCreateMount.Name, kms.OpListSecrets.Name, kms.OpDescribeSecret.Name,
		kms.OpImportSecret.Name, kms.OpListAliases.Name,
		kms.OpGetSecret.Name, kms.OpListMounts.Name)
}

func (a commands) migrateVault(ctx context.Context, o vaultOptions, keysOnly bool, names []string) (err error) {
	// The file may hold an earlier draft with somebody's corrections.
	if _, err := os.Lstat(o.draftFile); err == nil {
		return fmt.Errorf("%s already exists: choose another file for --draft, or omit the flag", o.draftFile)
	}
	r := &vaultRun{vaultOptions: o, progress: a.Progress()}
	if r.cluster, err = a.Connect(); err != nil {
		return err
	}
	var saved map[string]*vaultKey
	if len(o.files) > 0 {
		saved, err = a.readVaultFiles(o.files)
	} else {
		r.server, err = a.vaultServer(o)
	}
	if err != nil {
		return err
	}
	// Check that the cluster accepts our credentials before any key is exported from Vault.
	caller, err := r.cluster.GetCallerIdentity(ctx)
	if err != nil {
		return err
	}
	r.report.Account = caller.Account
	r.report.Region = caller.Region
	r.report.Partition, _, _ = strings.Cut(strings.TrimPrefix(caller.ARN, "arn:"), ":")
	if keysOnly {
		m := r.newMigration(o.mount, kms.TransitMount)
		m.keysFromFiles = saved
		err = r.moveKeys(ctx, m, names)
	} else {
		err = r.moveEverything(ctx)
	}
	if err != nil {
		return err
	}
	var draftErr error
	if script := r.report.Script(); o.draftFile != "" && ctx.Err() == nil {
		draftErr = outfile.Replace(o.draftFile, []byte(vaultdraft.WithFlags(script, a.AimingFlags())), 0o600)
	}
	if o.verify && (keysOnly || o.only != nil) {
		r.report.addNote("Logins and policies were not compared, because this run covers only a part of Vault.")
	} else if o.verify && ctx.Err() == nil {
		r.verifyAccess(ctx)
		r.report.addNote("Not compared: the values of secret IDs, root and batch tokens, quotas, access through a " +
			"parent namespace, and the settings of nodes other than the one that responded. To accept a difference " +
			"that starts with [ID], add --accept ID.")
	}
	r.checkListings(ctx)
	if draftErr != nil || ctx.Err() != nil {
		o.draftFile = ""
	}
	if r.server != nil && r.server.isLockstep.Load() {
		r.report.addGap("%s is a Lockstep node, not Vault: check VAULT_ADDR.", r.server.addr.Host)
	}
	r.report.conclude(o)
	switch err := a.Print(&r.report, r.report.print); {
	case err != nil:
		return err
	case ctx.Err() != nil:
		return errors.New("interrupted: run the same command again to continue")
	}
	if err := cmp.Or(r.report.failure(o), draftErr); err != nil {
		return err
	}
	return r.report.draftFailure(o.draftFile)
}

// names returns the names of all keys at the source.
func (m *vaultMigration) names(ctx context.Context) ([]string, error) {
	if m.server == nil {
		return slices.Sorted(maps.Keys(m.keysFromFiles)), nil
	}
	return m.server.list(ctx, !m.dryRun)
}

// printBullet writes a list item, wrapped to 80 columns.
func printBullet(w io.Writer, text string) {
	fmt.Fprintln(w, "  - "+strings.Join(cli.Wrap(strings.Join(strings.Fields(text), " "), 75), "\n    "))
}
