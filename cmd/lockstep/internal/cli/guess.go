package cli

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/lockstep-kms/lockstep/api/names"
)

// This file meets the guesses of people who know aws, vault or kubectl. A harmless guess works, and any other is told
// the right form. No guess runs a command that removes something, and no similar spelling suggests one.

// synonyms has the other names of commands. One applies unless a neighbour has that name.
var synonyms = map[string][]string{
	"describe": {"get", "show", "info"}, "get": {"describe", "show", "read"}, "show": {"get", "describe"},
	"list": {"ls"}, "secret": {"secrets", "kv"}, "key": {"keys"}, "alias": {"aliases"}, "user": {"users"},
	"role": {"roles"}, "group": {"groups"}, "policy": {"policies"}, "grant": {"grants"}, "mount": {"mounts"},
	"access-key": {"access-keys"}, "snapshot": {"backup"}, "tags": {"tag"},
}

const keyDeletionHint = "a key cannot be deleted immediately: 'lockstep key disable KEY' stops its use, and " +
	"'lockstep key schedule-deletion KEY' begins a waiting period that can be cancelled"

// hints has the answers to guesses that no rule finds, by the words that the guess begins with.
var hints = []struct{ guesses, hint string }{
	{"key delete|key destroy|key rm|key remove|delete key|delete-key|schedule-key-deletion", keyDeletionHint},
	{"backup|snapshot|operator raft snapshot", "to create a backup, run 'lockstep operator snapshot save FILE'"},
	{"restore", "'lockstep operator snapshot --help' explains how to restore a backup"},
	{"init", "to initialize a new cluster, run 'lockstep operator init'"},
	{"operator raft|nodes|node|get nodes", "to list the nodes, run 'lockstep operator members'"},
	{"operator step-down", "to change the leader, run 'lockstep operator transfer-leader'"},
	{"secret enable", "to create a mount, run 'lockstep mount enable PATH --type kv'"},
	{"secret export|secret dump", "to print a secret as an environment file, run 'lockstep secret get NAME -o env'"},
	{"secret edit", "to change some fields, run 'lockstep secret patch NAME FIELD=VALUE'"},
	{"datakey|data-key", "use 'lockstep generate-data-key KEY'"},
	{"secret metadata|secret history|secret versions", "to list the versions, run 'lockstep secret describe NAME'"},
	{"secret write|secret create|secret set|write|create secret", "use 'lockstep secret put NAME FIELD=VALUE'"},
	{"read|secretsmanager", "use 'lockstep secret get NAME'"},
	{"policy write|policy put", "use 'lockstep policy create NAME FILE'"},
	{"policy attach", "use 'lockstep user policy attach NAME POLICY', or the same for a role or group"},
	{"token lookup|auth whoami|get-caller-identity", "use 'lockstep whoami'"},
	{"token create", "use 'lockstep user create NAME --policy POLICY --access-key'"},
	{"token", "credentials come from 'lockstep access-key create USER' or 'lockstep assume-role ROLE'"},
	{"auth can-i|can-i", "use 'lockstep policy explain' or 'lockstep who-can KEY ACTION'"},
	{"auth", "to set up logins, run 'lockstep oidc-provider create URL'"},
	{"transit", "transit keys are ordinary keys: use 'lockstep key create' and 'lockstep encrypt KEY'"},
	{"configure|config|context", "to save connection settings, run 'lockstep profile add NAME'"},
	{"logs|log|events|get events|audit list|audit log", "use 'lockstep audit search'"},
	{"cluster-info|cluster", "use 'lockstep status'"},
}

const removesKey = "removes"

// Removes marks a command that must never be suggested for a mistyped one.
func Removes(cmd *cobra.Command) { annotate(cmd, removesKey, "yes") }

// MeetGuesses gives the commands below parent their synonyms.
func MeetGuesses(parent *cobra.Command) {
	if !parent.HasParent() {
		parent.SetFlagErrorFunc(explainFlagError)
	}
	for _, cmd := range parent.Commands() {
		for _, synonym := range synonyms[cmd.Name()] {
			if child(parent, synonym) == nil {
				cmd.Aliases = append(cmd.Aliases, synonym)
			}
		}
		MeetGuesses(cmd)
	}
}

// child returns a subcommand by its name or a synonym, or nil. The parent may be nil.
func child(parent *cobra.Command, name string) *cobra.Command {
	if parent == nil {
		return nil
	}
	for _, cmd := range parent.Commands() {
		if cmd.Name() == name || cmd.HasAlias(name) {
			return cmd
		}
	}
	return nil
}

func errNoCommand(group *cobra.Command, words []string) error {
	if HasShare(words[0]) {
		return errors.New("a command is missing before the key share")
	}
	problem := fmt.Sprintf("there is no command %q", words[0])
	if len(words) > 1 && slices.Contains([]string{"kms", "iam", "sts", "cloudtrail"}, words[0]) {
		words = words[1:]
	}
	typed := strings.Join(append(strings.Fields(group.CommandPath())[1:], words...), " ") + " "
	for _, h := range hints {
		for guess := range strings.SplitSeq(h.guesses, "|") {
			if strings.HasPrefix(typed, guess+" ") {
				return fmt.Errorf("%s; %s", problem, h.hint)
			}
		}
	}
	for _, found := range candidates(group, words) {
		var quoted []string
		for _, cmd := range found {
			if cmd != nil && cmd.Annotations[removesKey] == "" {
				quoted = append(quoted, strconv.Quote(cmd.CommandPath()))
			}
		}
		if len(quoted) > 0 {
			return fmt.Errorf("%s; did you mean %s?", problem, strings.Join(quoted[:min(len(quoted), 3)], " or "))
		}
		if i := slices.IndexFunc(found, func(cmd *cobra.Command) bool { return cmd != nil }); i >= 0 {
			if found[i].Parent() != group {
				return fmt.Errorf("%s; see '%s --help'", problem, found[i].Parent().CommandPath())
			}
			break
		}
	}
	return errors.New(problem)
}

// candidates returns what the words may mean, the likeliest kind first. The lists may hold nil.
func candidates(group *cobra.Command, words []string) [][]*cobra.Command {
	var verbFirst, below, near []*cobra.Command
	verb := words[0]
	if len(words) == 2 && verb == "get" && strings.HasSuffix(words[1], "s") {
		verb = "list"
	}
	if len(words) > 1 {
		verbFirst = append(verbFirst, child(child(group, words[1]), verb))
	}
	for _, cmd := range group.Commands() {
		below = append(below, child(cmd, words[0]))
	}
	for distance := 1; distance <= 2 && near == nil; distance++ {
		group.SuggestionsMinimumDistance = distance
		for _, name := range group.SuggestionsFor(words[0]) {
			near = append(near, child(group, name))
		}
	}
	if slices.Contains([]string{"add", "new", "generate"}, verb) {
		near = []*cobra.Command{child(group, "create")}
	}
	return [][]*cobra.Command{verbFirst, {child(group.Root(), words[0])}, below, callers(group.Root(), words[0]), near}
}

// callers returns the commands whose main operation has a name, as the AWS CLI spells it.
func callers(parent *cobra.Command, operation string) (all []*cobra.Command) {
	for _, cmd := range parent.Commands() {
		if main, _, _ := strings.Cut(cmd.Annotations[OperationKey], " "); main != "" && names.Alike(main, operation) {
			all = append(all, cmd)
		}
		all = append(all, callers(cmd, operation)...)
	}
	return all
}

// flagGuesses has what other tools' flags are here. The first that the command has, as a flag or an argument, is named.
var flagGuesses = map[string][]string{
	"key-id": {"--key", "KEY"}, "key": {"KEY"}, "target-key-id": {"KEY"}, "alias-name": {"--alias", aliasPlaceholder},
	"name": {"--alias", "NAME"}, "user-name": {"--user", "USER", "NAME"}, "role-name": {"--role", "NAME"},
	"role-arn": {"ROLE"}, "policy-arn": {"POLICY"}, "user": {"--principal", "--grantee", "USER"},
	"role": {"--principal", "--grantee", "ROLE"}, "format": {"--output json"}, "json": {"--output json"},
	"endpoint-url": {"--addr"}, "address": {"--addr"}, "server": {"--addr"}, "ca-cert": {"--cacert"},
	"encryption-context": {"--context"}, "plaintext": {"--plaintext-text"}, "ciphertext-blob": {"CIPHERTEXT"},
	"type": {"--key-spec"}, "spec": {"--key-spec"}, "key-spec": {"--spec"}, "usage": {"--key-usage"},
	"pending-window-in-days": {"--days"}, "rotation-period-in-days": {"--period"}, "tags": {"--tag"},
	"file": {"--in", "FILE"}, "f": {"--in", "FILE"}, "key-shares": {"--shares"}, "key-threshold": {"--threshold"},
	"signing-algorithm": {"--algorithm"}, "role-session-name": {"--session-name"}, "ttl": {"--duration"},
	"text": {"--plaintext-text"}, "data": {"--plaintext-text"},
}

// flagName matches what may be a mistyped flag. Anything else that begins with a dash may be a secret, such as a PEM
// block.
var flagName = regexp.MustCompile(`^([A-Z]|[a-z][a-z0-9_-]*)$`)

var errNotAFlag = errors.New("unknown flag; the argument is not shown, because it may be a secret")

func explainFlagError(cmd *cobra.Command, err error) error {
	if words := cmd.Flags().Args(); cmd.Annotations[groupKey] != "" && len(words) > 0 {
		return errNoCommand(cmd, words)
	}
	if wrong, ok := errors.AsType[*pflag.InvalidValueError](err); ok {
		f := wrong.GetFlag()
		takes := map[string]string{"int": "a whole number", "duration": "a duration such as 90s, 15m or 8h",
			"bool": "true or false"}[f.Value.Type()]
		if _, days := f.Value.(daysValue); days && f.Value.Type() == "int" {
			takes = "days, such as 90 or 90d"
		}
		if takes != "" {
			return fmt.Errorf("--%s takes %s, not %q", f.Name, takes, wrong.GetValue())
		}
	}
	if _, ok := errors.AsType[*pflag.InvalidSyntaxError](err); ok {
		return errNotAFlag
	}
	unknown, ok := errors.AsType[*pflag.NotExistError](err)
	if !ok {
		return err
	}
	name := unknown.GetSpecifiedName()
	if short := unknown.GetSpecifiedShortnames(); short != "" { // Vault's flags have one dash.
		name, _, _ = strings.Cut(short, "=")
		err = fmt.Errorf("unknown flag: -%s", name)
	}
	if !flagName.MatchString(name) {
		return errNotAFlag
	}
	for _, right := range append([]string{"--" + name}, flagGuesses[name]...) {
		if flag, isFlag := strings.CutPrefix(strings.Fields(right)[0], "--"); isFlag && cmd.Flag(flag) != nil {
			return fmt.Errorf("%w; use %s", err, right)
		}
		if slices.Contains(argumentsOf(cmd), right) {
			return fmt.Errorf("%w; %s is an argument: '%s %s'", err, right, cmd.Parent().CommandPath(), cmd.Use)
		}
	}
	return err
}
