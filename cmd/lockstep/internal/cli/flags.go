package cli

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// guardFlags names the flags without which a command checks less, acts on more, or puts a secret elsewhere.
var guardFlags = []string{"account-id", "attempt", "before", "beside", "boundary", "ca-file", "checkpoint", "compare",
	"credentials", "data", "expires", "from", "grantee", "idempotency-key", "issuer", "jwks-file", "key",
	"material-id", "only", "origin", "out", "policy", "policy-arn", "policy-file", "principal", "recipient", "resource",
	"role", "secret", "source-key", "to", "user", "wait", "web-identity-token-file", "keep"}

// CheckEmptyFlags refuses an empty value that would turn a guard off, because it is what an unset variable gives. For a
// grave command, the flags that choose the cluster are guards too.
func CheckEmptyFlags(cmd *cobra.Command) (err error) {
	cmd.Flags().Visit(func(f *pflag.Flag) {
		guards := slices.Contains(guardFlags, f.Name) ||
			IsGrave(cmd) && (f.Name == "profile" || f.Name == "addr" || f.Name == "region")
		// These commands remove a stored setting for an empty value.
		clears := strings.HasPrefix(cmd.CommandPath(), "lockstep profile ") ||
			cmd.Name() == "update" && strings.HasSuffix(f.Name, "-file")
		if guards && !clears && (slices.Contains(valuesOf(f), "") || f.Value.String() == "[]") {
			err = UsageErrorf("--%s is empty, as from a variable that is not set: give it a value",
				f.Name)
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

var daysPattern = regexp.MustCompile(`^\d{1,5}d$`)

// Set implements pflag.Value.
func (v daysValue) Set(text string) error {
	if !daysPattern.MatchString(text) {
		return v.Value.Set(text)
	}
	days, _ := strconv.Atoi(strings.TrimSuffix(text, "d")) // The pattern has matched.
	if v.Type() == "duration" {
		return v.Value.Set(strconv.Itoa(24*days) + "h")
	}
	return v.Value.Set(strconv.Itoa(days))
}
