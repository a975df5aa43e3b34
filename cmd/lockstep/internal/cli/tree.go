package cli

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"
)

// Streams holds a command's standard input, output and error. Env looks up environment variables.
type Streams struct {
	In  io.Reader
	Out io.Writer
	Err io.Writer
	Env func(string) string
}

// SystemStreams returns the streams and the environment of the process.
func SystemStreams() Streams {
	return Streams{In: os.Stdin, Out: os.Stdout, Err: os.Stderr, Env: os.Getenv}
}

// groupKey is the key of a cobra annotation that marks the commands made by Group.
const groupKey = "group"

// Group returns a command that only contains subcommands.
func Group(use, short, long string, children ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{Use: use, Short: short, Long: long, Args: func(cmd *cobra.Command, args []string) error {
		if len(args) > 0 {
			return errNoCommand(cmd, args)
		}
		return missingCommand(cmd)
	}, RunE: func(*cobra.Command, []string) error { return nil }}
	cmd.Annotations = map[string]string{groupKey: "yes"}
	cmd.AddCommand(children...)
	return cmd
}

// missingCommand returns the error for a missing subcommand. At the top level it suggests where to start; for a group
// it lists the subcommands.
func missingCommand(group *cobra.Command) error {
	if !group.HasParent() {
		return errors.New("a command is missing: 'lockstep dev' starts a test cluster, and 'lockstep status' shows " +
			"a running cluster")
	}
	var names []string
	for _, one := range group.Commands() {
		if one.IsAvailableCommand() {
			names = append(names, one.Name())
		}
	}
	return fmt.Errorf("a command is missing: one of %s", JoinWords(names))
}

// Complete names the values that shell completion offers for a flag.
func Complete[T ~string](cmd *cobra.Command, flag string, words []T) {
	list := make([]string, 0, len(words))
	for _, w := range words {
		list = append(list, string(w))
	}
	annotateFlag(cmd, flag, wordsAnnotation, list)
}

// EnumVar defines a flag whose value is one of the given words, with shell completion. Validation is left to the
// cluster, because a later release may accept more values.
func EnumVar[T ~string](cmd *cobra.Command, p *T, flag string, words []T, usage string) {
	cmd.Flags().Var(stringValue[T]{p}, flag, usage)
	Complete(cmd, flag, words)
}

// GrantTokenVar defines --grant-token.
func GrantTokenVar(cmd *cobra.Command, tokens *[]string) {
	cmd.Flags().StringArrayVar(tokens, "grant-token", nil,
		"grant token, accepted as in AWS KMS but not needed, because a new grant applies at once; repeatable")
}

// DryRunVar defines --dry-run.
func DryRunVar(cmd *cobra.Command, dry *bool) {
	cmd.Flags().BoolVar(dry, "dry-run", false, "only check whether the request would succeed")
}

// stringValue implements a flag value for a named string type.
type stringValue[T ~string] struct{ p *T }

func (w stringValue[T]) String() string {
	if w.p == nil {
		return ""
	}
	return string(*w.p)
}

func (w stringValue[T]) Set(s string) error { *w.p = T(s); return nil }
func (w stringValue[T]) Type() string       { return "string" }

// TagVar adds the flag --tag. Unlike pflag's maps, it gives commas and quotes no meaning.
func TagVar(cmd *cobra.Command, tags *map[string]string) {
	cmd.Flags().Var(&tagsValue{tags: tags}, "tag", "tag as `NAME=VALUE`, repeatable")
}

type tagsValue struct {
	given []string
	tags  *map[string]string
}

// Set implements pflag.Value.
func (v *tagsValue) Set(tag string) (err error) {
	v.given = append(v.given, tag)
	*v.tags, err = ParseTags(v.given)
	return err
}

// String implements pflag.Value.
func (v *tagsValue) String() string { return strings.Join(v.given, " ") }

// Type implements pflag.Value.
func (v *tagsValue) Type() string { return "stringArray" }
