package main

import (
	"context"
	"crypto/fips140"
	"io"
	"runtime"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	product "github.com/lockstep-kms/lockstep/internal/version"
)

// version is a variable, so that someone who ships a changed Lockstep can name it: -ldflags "-X main.version=NAME".
var version = product.Number

// buildInfo is the output of 'lockstep version'.
type buildInfo struct {
	Version  string `json:"version"`
	Commit   string `json:"commit"`
	Modified bool   `json:"modified"` // built from a checkout with uncommitted changes
	Inferred bool   `json:"inferred"` // the build recorded no commit, so it comes from the checkout's history
	Go       string `json:"go"`
	Platform string `json:"platform"`
	FIPS     bool   `json:"fips"` // FIPS 140-3 mode is on
	// version of the linked FIPS 140-3 module; "latest" is Go's uncertified current module
	Module string `json:"fips_module"`
}

func currentBuild(ctx context.Context) buildInfo {
	source := product.Find(ctx)
	return buildInfo{Version: version, Commit: source.Commit, Modified: source.Modified, Inferred: source.Inferred,
		Go: runtime.Version(), Platform: runtime.GOOS + "/" + runtime.GOARCH,
		FIPS: fips140.Enabled(), Module: fips140.Version()}
}

func newVersionCommand() *cobra.Command {
	var output string
	cmd := &cobra.Command{
		Use: "version", Short: "Print the version, build details and FIPS status", Args: cobra.NoArgs,
		Example: "  lockstep version\n  GODEBUG=fips140=on lockstep version -o json",
		RunE: func(cmd *cobra.Command, _ []string) error {
			b, out := currentBuild(cmd.Context()), cmd.OutOrStdout()
			switch output {
			case "json":
				return cli.PrintJSON(out, b)
			case "table":
				return printBuild(out, b)
			default:
				return cli.UsageErrorf("--output must be table or json, not %q", output)
			}
		},
	}
	cmd.Flags().StringVarP(&output, "output", "o", "table", "table or json")
	return cmd
}

func printBuild(out io.Writer, b buildInfo) error {
	w := tabwriter.NewWriter(out, 0, 4, 2, ' ', 0)
	var modified any = b.Modified
	if b.Inferred || b.Commit == product.Unknown {
		modified = product.Unknown
	}
	cli.Pairs(w, "VERSION", b.Version, "COMMIT", b.Commit, "MODIFIED", modified, "GO", b.Go, "PLATFORM", b.Platform,
		"FIPS MODE", b.FIPS, "FIPS MODULE", b.Module)
	if b.Inferred {
		cli.Pairs(w, "NOTE", "commit inferred from the checkout; -buildvcs=true embeds it")
	}
	return w.Flush()
}
