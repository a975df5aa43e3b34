package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/lockstep-kms/lockstep/kms"
)

// guardFlags names the flags without which a command checks less, acts on more, or puts a secret elsewhere.
var guardFlags = []string{"account-id", "attempt", "before", "beside", "boundary", "ca-file", "checkpoint", "compare",
	"credentials", "data", "expires", "from", "grantee", "group", "idempotency-key", "issuer", "jwks-file", "key",
	"material-id", "only", "origin", "out", "policy", "policy-arn", "policy-file", "principal", "recipient", "resource",
	"role", "secret", "source-key", "to", "user", "wait", "web-identity-token-file", "keep", "cert", "csr", "tenant",
	"backup-to", "audit-retain-size", "caller", "addr", "profile", "region"}

// notGuards lists, by command, the flags that have the name of a guard but accept an empty value.
var notGuards = map[string][]string{
	// Filters and other inputs of commands that only read.
	"alias list":      {"key"},
	"audit search":    {"key", "principal", "resource"},
	"audit tail":      {"key", "principal", "resource"},
	"grant list":      {"grantee"},
	"policy explain":  {"principal", "resource"},
	"policy simulate": {"principal", "resource"},
	"secret list":     {"key"},

	// Without these, the command does no more and exposes no secret.
	"grant retire":   {"key"},
	"key public-key": {"out"},
	"operator allow": {"key"},
	"operator fsck":  {"addr", "profile", "region"},
	"volume close":   {"addr", "credentials", "key", "profile", "region"},

	// An empty value removes a stored setting or leaves it unset.
	"oidc-provider update": {"ca-file", "jwks-file"},
	"profile add":          {"addr", "credentials", "from", "region", "role"},
	"profile set":          {"addr", "credentials", "from", "region", "role"},
	"server":               {"backup-to", "audit-retain-size"},
	"trust-anchor update":  {"ca-file"},
}

// warnIfEmpty lists, by command, flags whose empty value silently changes what the command does. Earlier releases
// accept that value, so it cannot be refused.
var warnIfEmpty = map[string][]string{"doctor": {"config", "data-dir"}, "secret put": {"random"},
	"sign": {"in"}, "verify": {"in"}}

// CheckEmptyFlags refuses an empty value that would turn a guard off, because it is what an unset variable gives.
func CheckEmptyFlags(cmd *cobra.Command) (err error) {
	path := strings.TrimPrefix(cmd.CommandPath(), "lockstep ")
	cmd.Flags().Visit(func(f *pflag.Flag) {
		guards := slices.Contains(guardFlags, f.Name)
		empty := slices.Contains(valuesOf(f), "") || f.Value.String() == "[]"
		if guards && empty && !slices.Contains(notGuards[path], f.Name) {
			err = UsageErrorf("--%s is empty: specify a value, or check for an unset shell variable",
				f.Name)
		} else if empty && slices.Contains(warnIfEmpty[path], f.Name) {
			cmd.PrintErrf("Warning: --%s is empty and was ignored.\n", f.Name)
		}
	})
	return err
}

// AcceptDays lets a command's durations and numbers of days be written as 90d.
func AcceptDays(cmd *cobra.Command) {
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if f.Value.Type() == "duration" || f.Name == "days" || f.Name == "period" {
			f.Value = daysValue{f.Value}
		}
		if f.DefValue == "0s" { // The library hides this default only for its own type.
			f.DefValue = "0"
		}
	})
}

type daysValue struct{ pflag.Value }

// Set implements pflag.Value.
func (v daysValue) Set(text string) error {
	d, err := kms.ParseDuration(text)
	switch {
	case err != nil || !strings.HasSuffix(text, "d"):
		return v.Value.Set(text)
	case v.Type() == "duration":
		return v.Value.Set(d.String())
	}
	return v.Value.Set(strings.TrimSuffix(text, "d"))
}
