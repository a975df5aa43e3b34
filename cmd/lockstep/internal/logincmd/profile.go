package logincmd

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/profile"
)

func (a commands) profile() *cobra.Command {
	return cli.Group("profile", "Manage connection profiles for clusters",
		`A profile holds a cluster's addresses and CA, and the identity to use. Commands
use the profile specified by --profile or LOCKSTEP_PROFILE, or else the default
profile. A profile name that contains a slash is read as a path. For example,
prod/operator selects a profile folder that 'lockstep setup' wrote. Flags
override environment variables, which override the profile. If you specify a
profile that does not list LOCKSTEP_ADDR, commands refuse to connect.

A profile's certificate, credentials, tokens and logins are sent only to the
profile's own addresses. Profiles are stored in $XDG_CONFIG_HOME/lockstep, by
default ~/.config/lockstep.`,
		a.profileAdd(), a.profileSet(), a.profileList(), a.profileShow(), a.profileUse(), a.profileRemove())
}

// A setting is a flag of 'profile add' and 'profile set'.
type setting struct {
	flag, help string
	value      *string
	isFile     bool
}

func settingsOf(p *profile.Profile) []setting {
	return []setting{
		{"from", "`path` of a base profile to inherit settings from", &p.From, true},
		{"cacert", "PEM `file` of the CA that signed the nodes' certificates", &p.CACert, true},
		{"client-cert", "PEM `file` of a client certificate", &p.ClientCert, true},
		{"client-key", "PEM `file` of the client certificate's private key", &p.ClientKey, true},
		{"credentials", "`file` with LOCKSTEP_* lines, or the output of 'access-key create -o json'",
			&p.Credentials, true},
		{"region", "region", &p.Region, false},
		{"site", "site whose nodes are preferred", &p.Site, false},
		{"account", "account of the client certificate or the role", &p.Account, false},
		{"role", "default role for 'lockstep login'", &p.Role, false},
		{"console", "`URL` of the console for 'lockstep login', if not a node's address", &p.Console, false},
	}
}

func settingFlags(cmd *cobra.Command) {
	cmd.Flags().String("addr", "", "comma-separated `URLs` of the nodes")
	for _, s := range settingsOf(&profile.Profile{}) {
		cmd.Flags().String(s.flag, "", s.help)
	}
}

// saveProfile applies the flags that were given to p, and writes it if the result can be used.
func saveProfile(cmd *cobra.Command, p *profile.Profile) error {
	if f := cmd.Flag("addr"); f.Changed {
		p.Addrs = profile.SplitAddrs(f.Value.String())
	}
	for _, s := range settingsOf(p) {
		f := cmd.Flag(s.flag)
		if !f.Changed {
			continue
		}
		if *s.value = f.Value.String(); s.isFile && *s.value != "" {
			_, err := os.Stat(*s.value)
			if err == nil {
				*s.value, err = filepath.Abs(*s.value)
			}
			if err != nil {
				return fmt.Errorf("--%s: %w", s.flag, err)
			}
		}
	}
	switch {
	case len(p.Addrs) == 0 && p.From == "":
		return cli.UsageErrorf("a profile needs --addr or --from")
	case p.From == p.File:
		return cli.UsageErrorf("--from must name a different profile")
	}
	if _, err := p.Marshal(); err != nil {
		return cli.AsUsageError(err)
	}
	if _, err := p.Resolve(); err != nil {
		return err
	}
	return p.Write(p.File)
}

func (a commands) profileAdd() *cobra.Command {
	cmd := &cobra.Command{Use: "add NAME", Short: "Create a profile", Args: cli.Exactly("NAME"),
		Long: `Creates a profile. Your first profile becomes the default one. The profile
stores file paths, so do not move the files.`,
		Example: `  lockstep profile add prod --from cluster/operator
  lockstep profile add test --addr https://kms1:8200,https://kms2:8200 \
    --cacert ca.pem --role admin`,
		RunE: func(cmd *cobra.Command, args []string) error {
			name, store := args[0], a.Store()
			file, err := store.File(name)
			if err != nil {
				return err
			}
			if _, err := os.Lstat(file); err == nil {
				return fmt.Errorf("profile %s already exists: change it with 'lockstep profile set %[1]s'", name)
			}
			first := len(store.Names()) == 0
			if err := saveProfile(cmd, &profile.Profile{File: file}); err != nil {
				return err
			}
			if first {
				return a.useProfile(name)
			}
			return a.say("Profile %s was added. Select it with --profile %[1]s.", name)
		}}
	settingFlags(cmd)
	return a.OutputFlag(cmd)
}

func (a commands) profileSet() *cobra.Command {
	cmd := &cobra.Command{Use: "set NAME", Short: "Change settings of a profile", Args: cli.Exactly("NAME"),
		Long: "Changes the settings that you specify. An empty value removes a setting. NAME " +
			"may be a path.",
		Example:           "  lockstep profile set prod --role admin\n  lockstep profile set prod --region=",
		ValidArgsFunction: a.CompleteProfiles,
		RunE: func(cmd *cobra.Command, args []string) error {
			if cmd.Flags().NFlag() == 0 {
				return cli.UsageErrorf("there is nothing to change: specify a setting such as --addr")
			}
			p, err := a.Store().Find(args[0])
			if err != nil {
				return err
			}
			if err := saveProfile(cmd, p); err != nil {
				return err
			}
			return a.say("Profile %s was updated.", args[0])
		}}
	settingFlags(cmd)
	return a.OutputFlag(cmd)
}

// say confirms a change. As JSON, the confirmation is an empty object.
func (a commands) say(format string, args ...any) error {
	return a.Print(struct{}{}, func(w io.Writer) { fmt.Fprintf(w, format+"\n", args...) })
}

// profileEntry describes a profile without its secrets.
type profileEntry struct {
	Name         string       `json:"name"`
	Default      bool         `json:"default"`
	Problem      string       `json:"problem,omitempty"` // why the profile cannot be read
	File         string       `json:"file,omitempty"`
	From         string       `json:"from,omitempty"`
	Addrs        []string     `json:"addr,omitempty"`
	CACert       string       `json:"cacert,omitempty"`
	ClientCert   string       `json:"client_cert,omitempty"`
	ClientKey    string       `json:"client_key,omitempty"`
	Credentials  string       `json:"credentials,omitempty"`
	Region       string       `json:"region,omitempty"`
	Site         string       `json:"site,omitempty"`
	Account      string       `json:"account,omitempty"`
	Role         string       `json:"role,omitempty"`
	Console      string       `json:"console,omitempty"`
	HasInitToken bool         `json:"has_init_token,omitempty"`
	Logins       []loginEntry `json:"logins,omitempty"` // the newest first
}

// loginEntry describes a login without its secrets.
type loginEntry struct {
	Account    string    `json:"account"`
	Role       string    `json:"role"`
	Person     string    `json:"person"`
	Expiration time.Time `json:"expiration"`
}

func describeLogin(l *profile.Login) loginEntry {
	return loginEntry{l.Account(), l.Asked.Name, l.Person(), l.Session.Expiration}
}

func (a commands) describeProfile(name string) profileEntry {
	e := profileEntry{Name: name, Default: name == a.Store().Default()}
	p, err := a.Store().Open(name)
	if err != nil {
		e.Problem = err.Error()
		return e
	}
	e.File, e.From, e.Addrs, e.CACert, e.Console = p.File, p.From, p.Addrs, p.CACert, p.Console
	e.ClientCert, e.ClientKey, e.Credentials = p.ClientCert, p.ClientKey, p.Credentials
	e.Site, e.Region, e.Account, e.Role, e.HasInitToken = p.Site, p.Region, p.Account, p.Role, p.InitToken != ""
	for _, l := range a.Store().Logins() {
		if l.Touches(p.File, p.Addrs) && !l.Expired() {
			e.Logins = append(e.Logins, describeLogin(l))
		}
	}
	return e
}

func (a commands) profileList() *cobra.Command {
	return a.OutputFlag(&cobra.Command{Use: "list", Short: "List the profiles", Args: cobra.NoArgs,
		Example: "  lockstep profile list",
		RunE: func(*cobra.Command, []string) error {
			all := []profileEntry{}
			for _, name := range a.Store().Names() {
				all = append(all, a.describeProfile(name))
			}
			return a.Print(map[string]any{"profiles": all}, func(w io.Writer) { printProfiles(w, all) })
		}})
}

func printProfiles(w io.Writer, all []profileEntry) {
	if len(all) == 0 {
		fmt.Fprintln(w, "There are no profiles. Create one with 'lockstep profile add'.")
		return
	}
	cli.Row(w, "NAME", "DEFAULT", "ADDRESS", "LOGGED IN AS")
	for _, e := range all {
		where, role := "cannot be read", ""
		if len(e.Addrs) > 0 {
			where = e.Addrs[0]
		}
		if len(e.Addrs) > 1 {
			where += fmt.Sprintf(" and %d more", len(e.Addrs)-1)
		}
		if len(e.Logins) > 0 {
			role = e.Logins[0].Role
		}
		cli.Row(w, e.Name, e.Default, where, role)
	}
}

func (a commands) profileShow() *cobra.Command {
	return a.OutputFlag(&cobra.Command{Use: "show [NAME]", Short: "Show a profile and its logins, without secrets",
		Args: cobra.MaximumNArgs(1), ValidArgsFunction: a.CompleteProfiles,
		Example: "  lockstep profile show\n  lockstep profile show prod -o json",
		RunE: func(_ *cobra.Command, args []string) error {
			name := cmp.Or(strings.Join(args, ""), a.Env("LOCKSTEP_PROFILE"), a.Store().Default())
			if name == "" {
				return cli.UsageErrorf("NAME is missing, and there is no default profile")
			}
			e := a.describeProfile(name)
			if e.Problem != "" {
				return errors.New(e.Problem)
			}
			return a.Print(e, func(w io.Writer) {
				cli.Pairs(w, "NAME", e.Name, "DEFAULT", e.Default, "FILE", e.File)
				for _, addr := range e.Addrs {
					cli.Row(w, "ADDRESS", addr)
				}
				cli.NonZeroPairs(w, "FROM", e.From, "CA", e.CACert, "CERTIFICATE", e.ClientCert, "KEY", e.ClientKey,
					"CREDENTIALS", e.Credentials, "SITE", e.Site, "REGION", e.Region,
					"ACCOUNT", e.Account, "ROLE", e.Role,
					"CONSOLE", e.Console, "INIT TOKEN", e.HasInitToken)
				for _, l := range e.Logins {
					cli.Row(w, "LOGIN", fmt.Sprintf("%s as %s until %s", l.Person, l.Role, localTime(l.Expiration)))
				}
			})
		}})
}

func localTime(t time.Time) string { return t.Local().Format("2006-01-02 15:04 MST") }

func (a commands) profileUse() *cobra.Command {
	var none bool
	cmd := &cobra.Command{Use: "use NAME", Short: "Choose the default profile", Args: cobra.MaximumNArgs(1),
		Example:           "  lockstep profile use prod\n  lockstep profile use --none",
		ValidArgsFunction: a.CompleteProfiles,
		RunE: func(_ *cobra.Command, args []string) error {
			if none == (len(args) == 1) {
				return cli.UsageErrorf("specify either NAME or --none")
			}
			if none {
				if err := a.Store().SetDefault(""); err != nil {
					return err
				}
				return a.say("There is no default profile now.")
			}
			if _, err := a.Store().Read(args[0]); err != nil {
				return err
			}
			return a.useProfile(args[0])
		}}
	cmd.Flags().BoolVar(&none, "none", false, "unset the default profile")
	return a.OutputFlag(cmd)
}

func (a commands) useProfile(name string) error {
	if err := a.Store().SetDefault(name); err != nil {
		return err
	}
	for _, variable := range []string{"LOCKSTEP_PROFILE", "LOCKSTEP_ADDR"} {
		if a.Env(variable) != "" {
			fmt.Fprintf(a.Err, "lockstep: %s is set, and overrides the default profile\n", variable)
		}
	}
	return a.say("Profile %s is now the default.", name)
}

func (a commands) profileRemove() *cobra.Command {
	return a.OutputFlag(&cobra.Command{Use: "remove NAME", Short: "Remove a profile and its logins",
		Long: "Removes a profile and its logins.",
		Args: cli.Exactly("NAME"), Example: "  lockstep profile remove test", ValidArgsFunction: a.CompleteProfiles,
		RunE: func(_ *cobra.Command, args []string) error {
			if err := a.Store().Remove(args[0]); err != nil {
				return err
			}
			return a.say("Profile %s was removed.", args[0])
		}})
}
