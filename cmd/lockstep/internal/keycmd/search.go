package keycmd

import (
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
)

func (a commands) search() *cobra.Command {
	r := &kms.SearchKeysRequest{}
	cmd := &cobra.Command{Use: "search [WORD...]", Short: "Find keys by alias, description, tag or ID",
		Args: cobra.ArbitraryArgs,
		Long: `Searches the keys that you may describe. A key matches if each search word
appears in an alias, the description, a tag (KEY=VALUE) or the ID. The search
matches substrings and is case-insensitive.`,
		Example: "  lockstep key search invoices team=billing\n  lockstep key search --state PendingDeletion"}
	cmd.Flags().StringVar(&r.KeyState, "state", "", "list only keys in this state, such as Disabled")
	cmd.Flags().StringVar(&r.KeySpec, "key-spec", "", "list only keys of this spec, such as RSA_2048")
	cli.Complete(cmd, "state", kms.KeyStates)
	cli.Complete(cmd, "key-spec", kms.KeySpecs)
	return cli.ListCommand(a.App, cmd, cli.NewOperation(kms.OpSearchKeys, (*client.Client).SearchKeys), r,
		cli.Page{Limit: &r.Limit, Marker: &r.Marker},
		func(words []string) error { r.Query = strings.Join(words, " "); return nil },
		func(all *kms.SearchKeysAnswer) (*[]kms.FoundKey, *string) { return &all.Keys, &all.NextMarker },
		func(w io.Writer, keys []kms.FoundKey) {
			cli.Row(w, "KEY ID", "ALIAS", "STATE", "SPEC", "DESCRIPTION")
			cli.Spare(w, "DESCRIPTION", "SPEC", "STATE")
			for _, k := range keys {
				cli.Row(w, k.KeyID, strings.Join(k.Aliases, ","), k.KeyState, k.KeySpec, k.Description)
			}
		})
}
