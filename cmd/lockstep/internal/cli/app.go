// Package cli holds the code that the client commands share: flags, the connection, and the printing of responses.
//
// Every command reads the same flags and environment variables, and prints tables or JSON as requested. IsUsageError
// distinguishes a mistake in the command line from a refusal by the cluster. A command reports a change as made only if
// the node's response says so. After a dry run it prints "It would succeed" instead.
package cli

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/profile"
	"github.com/lockstep-kms/lockstep/internal/dial"
	"github.com/lockstep-kms/lockstep/internal/text"
)

// defaultAddr is where the first node of 'lockstep dev' listens.
const defaultAddr = "http://127.0.0.1:8200"

// App holds the state that the client commands share. Its flag fields are set when the command line is parsed.
type App struct {
	Streams
	Version string // version of the program
	Level   uint32 // the highest format level that the program knows

	profile        string
	addr           string
	site           string
	region         string
	account        string
	caCert         string
	clientCert     string
	clientKey      string
	timeout        time.Duration
	output         string
	wait           string
	waitTimeout    time.Duration
	idempotencyKey string

	typedAhead []string // see TypeAhead

	tree       *cobra.Command // any command of the program, to look others up
	stored     *stored        // shared by the copies of an App
	unattended bool           // The default profile and the logins do not apply.

	roleFromFile bool      // A credentials file names a role, which overrides inherited identities.
	webSessions  *sync.Map // sessions from token files; shared by all copies, even with another credentials file
}

// KeyHelp is the help text for the argument KEY.
const KeyHelp = "KEY is an alias (NAME or alias/NAME), a key ID, or the ARN of either."

// OperationKey is the key of a cobra annotation. Its value is a space-separated list of the API operations that the
// command calls.
const OperationKey = "operations"

// Calls records in cmd's annotations which API operations the command calls, and returns cmd. Tests read the
// annotation.
func Calls(cmd *cobra.Command, operations ...string) *cobra.Command {
	return annotate(cmd, OperationKey, strings.Join(operations, " "))
}

func annotate(cmd *cobra.Command, key, value string) *cobra.Command {
	if cmd.Annotations == nil {
		cmd.Annotations = map[string]string{}
	}
	cmd.Annotations[key] = value
	return cmd
}

// ClusterFlags adds the flags that choose a cluster and an account. They are part of ClientFlags.
func (a *App) ClusterFlags(cmd *cobra.Command) *cobra.Command {
	a.stored, a.tree = cmp.Or(a.stored, new(stored)), cmd
	a.webSessions = cmp.Or(a.webSessions, new(sync.Map))
	f := cmd.PersistentFlags()
	f.StringVar(&a.profile, "profile", "", "profile name or path (LOCKSTEP_PROFILE)")
	annotateFlag(cmd, "profile", profileAnnotation, nil)
	f.StringVar(&a.addr, "addr", "", "comma-separated node URLs (LOCKSTEP_ADDR, default "+defaultAddr+")")
	f.StringVar(&a.account, "account", "",
		"account to use with a client certificate or login (LOCKSTEP_ACCOUNT, defaults to the operator account)")
	return cmd
}

// ClientFlags adds the common client flags to cmd and its subcommands.
func (a *App) ClientFlags(cmd *cobra.Command) *cobra.Command {
	f := a.ClusterFlags(cmd).PersistentFlags()
	f.StringVar(&a.site, "site", "", "prefer the nodes of this site (LOCKSTEP_SITE)")
	f.StringVar(&a.region, "region", "", "region (LOCKSTEP_REGION, defaults to the cluster's first region)")
	f.StringVar(&a.caCert, "cacert", "", "PEM file of the CA that signed the nodes' certificates (LOCKSTEP_CACERT)")
	f.StringVar(&a.clientCert, "client-cert", "", "PEM file of a client certificate (LOCKSTEP_CLIENT_CERT)")
	f.StringVar(&a.clientKey, "client-key", "", "PEM file of the client's private key (LOCKSTEP_CLIENT_KEY)")
	f.DurationVar(&a.timeout, "timeout", 15*time.Second, "maximum wait for each node's response")
	a.outputVar(cmd)
	return cmd
}

// OutputFlag adds --output to a command that does not connect, and checks it before the command runs.
func (a *App) OutputFlag(cmd *cobra.Command) *cobra.Command {
	a.outputVar(cmd)
	cmd.PreRunE = func(*cobra.Command, []string) error { return a.CheckOutput() }
	return cmd
}

func (a *App) outputVar(cmd *cobra.Command) {
	cmd.PersistentFlags().StringVarP(&a.output, "output", "o", "table", "table or json")
	Complete(cmd, "output", []string{"table", "json"})
}

// CompleteProfiles offers the names of the profiles to a shell.
func (a *App) CompleteProfiles(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
	return a.Store().Names(), cobra.ShellCompDirectiveDefault
}

// WriteFlags adds --wait, --wait-timeout and --idempotency-key to a command that changes the cluster's state.
func (a *App) WriteFlags(cmd *cobra.Command) *cobra.Command {
	f := cmd.Flags()
	f.StringVar(&a.wait, "wait", "",
		"all: wait until every node enforces the change; none: do not wait for other nodes")
	f.DurationVar(&a.waitTimeout, "wait-timeout", 0, "with --wait all: return after this long and list the nodes still pending")
	f.StringVar(&a.idempotencyKey, "idempotency-key", "", "unique value; a retry with the same value does not "+
		"repeat the change")
	Complete(cmd, "wait", []string{"all", "none"})
	return cmd
}

// WriteOptions turns the flags of WriteFlags into client options. It also returns a Meta, which the client fills in
// from the response.
func (a *App) WriteOptions() ([]client.Option, *client.Meta, error) {
	meta := &client.Meta{}
	opts := []client.Option{client.WithMeta(meta)}
	if a.idempotencyKey != "" {
		opts = append(opts, client.IdempotencyKey(a.idempotencyKey))
	}
	switch {
	case a.wait == "all":
		opts = append(opts, client.WaitAll(a.waitTimeout))
	case a.waitTimeout != 0:
		return nil, nil, UsageErrorf("--wait-timeout requires --wait all")
	case a.wait == "none":
		opts = append(opts, client.WaitNone())
	case a.wait != "":
		return nil, nil, UsageErrorf("--wait must be all or none, not %q", a.wait)
	}
	return opts, meta, nil
}

// ForStep adapts the result of WriteOptions to a further change of the same command, which needs an idempotency key of
// its own.
func (a *App) ForStep(step string, opts []client.Option) []client.Option {
	if a.idempotencyKey == "" {
		return opts
	}
	return append(slices.Clone(opts), client.IdempotencyKey(a.idempotencyKey+"-"+step))
}

// FlagOrEnv returns the first value that is not empty: the flag's, the environment variable's, the profile's, or the
// fallback.
func (a *App) FlagOrEnv(flag, variable, fallback string) string {
	if given := cmp.Or(flag, a.Env(variable)); given != "" {
		return given
	}
	return cmp.Or(a.fromProfile(variable), fallback)
}

// Addrs returns the nodes' URLs.
func (a *App) Addrs() []string {
	return splitAddrs(a.FlagOrEnv(a.addr, "LOCKSTEP_ADDR", defaultAddr))
}

var userInURL = text.Pattern(`://[^/]*@`)

// splitAddrs drops user names and passwords, which no client sends, so that no command prints or stores them.
func splitAddrs(list string) []string {
	all := profile.SplitAddrs(userInURL().ReplaceAllString(list, "://")) // A password may have a comma.
	for i, addr := range all {
		all[i] = dial.WithoutUser(addr)
	}
	return all
}

// CheckOutput rejects an invalid --output value. Connect does the same check, so only a command that does not connect
// has to call CheckOutput.
func (a *App) CheckOutput() error {
	if a.output != "table" && a.output != "json" {
		return UsageErrorf("--output must be table or json, not %q", a.output)
	}
	return nil
}

// Connect returns a client for all configured nodes.
func (a *App) Connect() (*client.Client, error) { return a.ConnectTo(a.Addrs()) }

// ConnectTo returns a client for the given nodes.
func (a *App) ConnectTo(addrs []string) (*client.Client, error) {
	cfg, err := a.configFor(addrs)
	if err != nil {
		return nil, err
	}
	c, err := client.New(cfg)
	if err != nil {
		return nil, AsUsageError(err)
	}
	return c, nil
}

// ConnectAnonymously returns a client for one node, without an access key or a session. Call it after Connect, whose
// TLS settings it reuses: their files may have been pipes, which cannot be read again.
func (a *App) ConnectAnonymously(addr string) (*client.Client, error) {
	if err := a.checkOneCluster(); err != nil {
		return nil, err
	}

	last := cmp.Or(a.stored.lastTLS.Load(), new(tlsSettings))
	return client.New(client.Config{Addrs: []string{addr}, TLS: last.config, Certificate: last.certificate,
		UserAgent: a.userAgent()})
}

// ConnectAs returns a client that acts as a login, at the addresses and with the profile that the login was made for.
func (a *App) ConnectAs(l *profile.Login) (*client.Client, error) {
	there := *a
	there.stored = new(stored)
	there.unattended = true
	there.profile = l.Profile
	there.addr = strings.Join(l.Addrs, ",")
	there.Env = func(name string) string {
		switch name {
		case tokenVariable:
			return string(l.Session.SessionToken)
		case "LOCKSTEP_CACERT", certVariable, keyVariable:
			return a.Env(name)
		}
		return ""
	}
	there.stored.warn.Do(func() {}) // The profile's addresses may have changed since, which is no mistake.
	return there.Connect()
}

// ConnectIn returns a client for all configured nodes and the given region, ignoring the region in the flags.
func (a *App) ConnectIn(region string) (*client.Client, error) {
	there := *a
	there.region = region
	return there.Connect()
}

// ClientConfig returns the client configuration from the flags, the environment variables and the profile. It reads the
// certificate files on every call.
func (a *App) ClientConfig() (client.Config, error) { return a.configFor(a.Addrs()) }

func (a *App) configFor(addrs []string) (client.Config, error) {
	s := a.loadStored()
	if err := cmp.Or(a.CheckOutput(), s.err); err != nil {
		return client.Config{}, err
	}
	if err := a.checkOneCluster(); err != nil {
		return client.Config{}, err
	}
	for _, addr := range addrs { // The client skips this check for commands that have their own transport.
		if u, err := url.Parse(addr); err == nil && dial.CheckPrivate(u) != nil {
			return client.Config{}, AsUsageError(dial.CheckPrivate(u))
		}
	}
	s.warn.Do(func() {
		if warning := a.mismatch(); warning != "" {
			fmt.Fprintln(a.Err, "lockstep:", warning)
		}
	})
	there := *a // The stored identity depends on the addresses that the client will really use.
	there.addr = strings.Join(addrs, ",")
	id, err := there.Identity()
	if err != nil {
		return client.Config{}, err
	}
	settings, err := s.loadTLS(a.FlagOrEnv(a.caCert, "LOCKSTEP_CACERT", ""),
		there.FlagOrEnv(a.clientCert, certVariable, ""), there.FlagOrEnv(a.clientKey, keyVariable, ""))
	if err != nil {
		return client.Config{}, err
	}
	s.lastTLS.Store(settings)
	return client.Config{
		Addrs:           addrs,
		AccessKeyID:     id.AccessKeyID,
		SecretAccessKey: string(id.SecretAccessKey),
		SessionToken:    string(id.SessionToken),
		Session:         a.webSession(id),
		Region:          a.FlagOrEnv(a.region, "LOCKSTEP_REGION", ""),
		Account:         a.Account(),
		TLS:             settings.config,
		Certificate:     settings.certificate,
		Timeout:         a.timeout,
		UserAgent:       a.userAgent(),
		Site:            a.FlagOrEnv(a.site, "LOCKSTEP_SITE", ""),
		OnLongWait:      a.printLongWait,
		OnLeftBehind:    a.printLeftBehind,
	}, nil
}

func (a *App) userAgent() string { return "lockstep-cli/" + a.Version }
