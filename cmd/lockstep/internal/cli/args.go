package cli

import (
	"errors"
	"fmt"
	"math"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/internal/text"
)

// Exactly requires one argument for each name.
func Exactly(names ...string) cobra.PositionalArgs { return Between(len(names), len(names), names...) }

// AtMost accepts at most one argument for each name.
func AtMost(names ...string) cobra.PositionalArgs { return Between(0, len(names), names...) }

// Between requires a number of arguments in the range [least, most]. The names identify missing arguments in errors.
func Between(least, most int, names ...string) cobra.PositionalArgs {
	return func(_ *cobra.Command, args []string) error {
		if len(args) < least {
			return fmt.Errorf("%s is missing", names[len(args)])
		}
		if len(args) > most && HasShare(args[most]) {
			return fmt.Errorf("too many arguments: found a key share after %s", text.Count(most, "other argument"))
		}
		if len(args) > most && HasShare(strings.Join(args, "")) {
			return errors.New("too many arguments: put quotes around a key share that contains spaces")
		}
		if len(args) > most {
			return fmt.Errorf("too many arguments: %q", args[most])
		}
		return nil
	}
}

// ExactlyOr is Exactly for a command whose extra argument may be a secret. It gives the hint instead of the argument.
func ExactlyOr(hint string, names ...string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) > len(names) {
			return errors.New("too many arguments: " + hint)
		}
		return Exactly(names...)(cmd, args)
	}
}

// AtLeast requires one argument for each name, and accepts more for the last name.
func AtLeast(names ...string) cobra.PositionalArgs { return Between(len(names), math.MaxInt, names...) }
