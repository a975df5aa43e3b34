package cli

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/profile"
	"github.com/lockstep-kms/lockstep/kms"
)

// This file decides which profile and which identity apply to a command. Flags win over variables, and variables over
// what is stored. Among what is stored, a login wins over the profile's credentials, and those over its certificate.
// A role and a token file apply only if there is no other identity.

// stored holds what a command has read from the person's store. It is read once, so that a command cannot combine one
// profile's addresses with another's identity if the default profile changes meanwhile.
type stored struct {
	read    sync.Once
	name    string           // the profile's name or path, as it was given
	named   bool             // A flag or a variable named the profile, as opposed to its being the default.
	profile *profile.Profile // nil if there is none
	err     error            // why the profile could not be read
	logins  []*profile.Login

	warn            sync.Once
	warnOfAWS       sync.Once
	credentialsFile atomic.Pointer[string] // the value of --credentials, or nil

	remarks []string // see Warn

	laterLevel atomic.Uint32               // a level of the cluster that the program does not know, or 0
	lastTLS    atomic.Pointer[tlsSettings] // of the last connection, or nil
}

// Store returns the folder with the person's profiles and logins.
func (a *App) Store() profile.Store { return profile.StoreOf(a.Env) }

func (a *App) loadStored() *stored {
	s := cmp.Or(a.stored, new(stored))
	s.read.Do(func() {
		s.name = cmp.Or(a.profile, a.Env("LOCKSTEP_PROFILE"))
		s.named = s.name != ""
		if !a.unattended {
			s.name, s.logins = cmp.Or(s.name, a.Store().Default()), a.Store().Logins()
		}
		if s.name == "" {
			return
		}
		s.profile, s.err = a.Store().Open(s.name)
		switch {
		case s.err == nil || s.named:
		case a.givenAddrs() != "":
			s.err = nil // A broken default profile must not stop a command that says where to go.
		default:
			s.err = fmt.Errorf("%w; it is the default profile. To choose another, run 'lockstep profile use'", s.err)
		}
	})
	return s
}

func (a *App) givenAddrs() string {
	return strings.Join(splitAddrs(cmp.Or(a.addr, a.Env("LOCKSTEP_ADDR"))), ",")
}

// ownProfile returns the profile if the command talks to none but the profile's addresses. Otherwise it returns an
// empty profile.
func (a *App) ownProfile() *profile.Profile {
	p, given := a.loadStored().profile, a.givenAddrs()
	if p == nil || given != "" && !profile.Covers(p.Addrs, profile.SplitAddrs(given)) {
		return &profile.Profile{}
	}
	return p
}

// errOtherCluster returns an error if a profile was named, but the command talks to other addresses.
func (a *App) errOtherCluster() error {
	s := a.loadStored()
	if !s.named || s.profile == nil || a.ownProfile().File != "" {
		return nil
	}
	by := "LOCKSTEP_ADDR"
	if a.addr != "" {
		by = "--addr"
	}
	return fmt.Errorf("%s overrides profile %s with an address that is not in the profile", by, s.name)
}

// checkOneCluster returns an error if a profile was named, but LOCKSTEP_ADDR leads elsewhere. That variable is easily
// left over from other work. Every connection begins with this check, so commands that stay offline are not affected.
func (a *App) checkOneCluster() error {
	if err := a.errOtherCluster(); err != nil && a.addr == "" {
		return fmt.Errorf("%w, so nothing was done: unset the variable, or specify the cluster with --addr", err)
	}
	return nil
}

// mismatch returns a warning if the addresses and the identity may be meant for different clusters, or else "".
func (a *App) mismatch() string {
	if err := a.errOtherCluster(); err != nil {
		return err.Error() + ", so the profile's identity is not used"
	}
	s, id := a.loadStored(), a.GivenIdentity()
	if s.profile == nil || s.named || a.givenAddrs() != "" || id.AccessKeyID == "" && id.SessionToken == "" {
		return ""
	}
	return fmt.Sprintf("%s is used with the default profile; if this is intended, set LOCKSTEP_PROFILE=%s",
		id.Source, s.name)
}

// Profile returns the name and the settings of the profile that applies. Both are empty if none does. It fails if a
// profile was named but does not apply.
func (a *App) Profile() (name string, p *profile.Profile, err error) {
	if err := a.checkOneCluster(); err != nil {
		return "", nil, err
	}
	if err := cmp.Or(a.loadStored().err, a.errOtherCluster()); err != nil {
		return "", nil, err
	}
	if p = a.ownProfile(); p.File != "" {
		name = a.loadStored().name
	}
	return name, p, nil
}

// fromProfile returns the profile's value for a variable. For other addresses than its own, a named profile supplies
// only what is not secret, and the default profile supplies nothing.
func (a *App) fromProfile(variable string) string {
	own := a.ownProfile()
	public := own
	if s := a.loadStored(); s.named && s.profile != nil {
		public = s.profile
	}
	switch variable {
	case "LOCKSTEP_ADDR":
		return strings.Join(public.Addrs, ",")
	case "LOCKSTEP_CACERT":
		return public.CACert
	case "LOCKSTEP_SITE":
		return public.Site
	case "LOCKSTEP_REGION":
		return public.Region
	case "LOCKSTEP_ACCOUNT":
		return public.Account
	case "LOCKSTEP_INIT_TOKEN":
		return string(own.InitToken)
	case "LOCKSTEP_METRICS_TOKEN":
		return string(own.MetricsToken)
	case certVariable, keyVariable:
		if cmp.Or(a.clientCert, a.clientKey, a.Env(certVariable), a.Env(keyVariable)) != "" {
			return "" // A certificate and its key come from the same place.
		}
		return map[string]string{certVariable: own.ClientCert, keyVariable: own.ClientKey}[variable]
	}
	return ""
}

// Account returns the account that a flag, a variable or the profile names, or "" for the operator account.
func (a *App) Account() string { return a.FlagOrEnv(a.account, "LOCKSTEP_ACCOUNT", "") }

// Login returns the newest login for a role that was made under the same profile and for the command's addresses. The
// login may have expired. The result is nil if there is none.
func (a *App) Login(role profile.Role) *profile.Login {
	_, p, err := a.Profile()
	if err != nil {
		return nil
	}
	for _, l := range a.loadStored().logins {
		if l.Profile == p.File && profile.Covers(l.Addrs, a.Addrs()) && l.Is(role) {
			return l
		}
	}
	return nil
}

// LoginCommand returns the command line that logs in for a role.
func (a *App) LoginCommand(role profile.Role) string {
	words := []string{"login", cmp.Or(role.Name, a.ownProfile().Role, "ROLE")}
	if role.Account != "" {
		words = append(words, "--account", role.Account)
	}
	return "lockstep " + strings.Join(words, " ")
}

// Identity is what a command authenticates with.
type Identity struct {
	Source string         // where it comes from, in words; "" if there is no identity
	Login  *profile.Login // set if it comes from 'lockstep login'

	Credentials // empty for a client certificate or a token file
}

// GivenIdentity returns the identity that flags and variables give. It wins over a login and the profile.
func (a *App) GivenIdentity() Identity {
	id := Identity{Credentials: credentialsOf(a.Env)}
	switch {
	case id.SessionToken != "":
		id.Source = tokenVariable
	case id.AccessKeyID != "":
		id.Source = idVariable
	case a.roleFromFile:
		id.Source = roleVariable
	case a.clientCert != "":
		id.Source = "--client-cert"
	case a.Env(certVariable) != "":
		id.Source = certVariable
	}
	return id
}

// Identity returns the identity that applies. A login that has expired still applies, so that a person never acts
// under the profile's identity without having chosen to. The requests that need no identity, such as unseal, work
// regardless.
func (a *App) Identity() (Identity, error) {
	if id := a.GivenIdentity(); id.Source != "" {
		return id, nil
	}
	if l := a.Login(profile.Role{Account: a.Account()}); l != nil {
		return Identity{Source: "lockstep login", Login: l, Credentials: SessionCredentials(&l.Session)}, nil
	}
	p, name := a.ownProfile(), a.loadStored().name
	switch outgrown := a.outgrownLogin(p); {
	case outgrown != nil:
		return Identity{Source: "lockstep login", Login: outgrown, Credentials: Credentials{SessionToken: noToken}}, nil
	case p.Credentials != "":
		c, err := a.profileCredentials(p)
		if err != nil {
			return Identity{}, fmt.Errorf("profile %s: %w", name, err)
		}
		return Identity{Source: "the credentials of profile " + name, Credentials: c}, nil
	case p.ClientCert != "":
		return Identity{Source: "the certificate of profile " + name}, nil
	case a.Env(roleVariable) != "" || a.Env(tokenFileVariable) != "":
		return Identity{Source: roleVariable}, nil
	}
	return Identity{}, nil
}

// noToken is sent in place of a session that may not go to an address. A node refuses it as it does an expired one,
// whereas a request without a token would run under the profile's certificate.
const noToken = "none"

// outgrownLogin returns a login from before the profile's addresses changed, if the profile has an identity that would
// otherwise take its place. The caller has found no login for the present addresses.
func (a *App) outgrownLogin(p *profile.Profile) *profile.Login {
	for _, l := range a.loadStored().logins {
		if (p.Credentials != "" || p.ClientCert != "") && l.Profile == p.File &&
			l.Is(profile.Role{Account: a.Account()}) {
			return l
		}
	}
	return nil
}

// profileCredentials reads the access key or token in a profile's file of credentials.
func (a *App) profileCredentials(p *profile.Profile) (Credentials, error) {
	variables, err := a.readCredentials(p.Credentials)
	if err != nil {
		return Credentials{}, err
	}
	c := credentialsOf(func(name string) string { return variables[name] })
	addrs := profile.SplitAddrs(variables["LOCKSTEP_ADDR"])
	switch {
	case c.SessionToken == "" && (c.AccessKeyID == "" || c.SecretAccessKey == ""):
		return Credentials{}, fmt.Errorf("%s has neither an access key nor a token; to use a certificate instead, "+
			"set client_cert and client_key in the profile", p.Credentials)
	case len(addrs) > 0 && !profile.Covers(p.Addrs, addrs) && !profile.Covers(addrs, p.Addrs):
		return Credentials{}, fmt.Errorf("%s has a LOCKSTEP_ADDR that differs from the profile's, so it may belong to "+
			"another cluster: specify another file, or correct the addresses", p.Credentials)
	}
	return c, nil
}

// HasIdentity reports whether there is an access key, a session, a client certificate or a token file.
func (a *App) HasIdentity() bool {
	id, _ := a.Identity()
	return id.Source != ""
}

// UsesOnlyCertificate reports whether the identity is a client certificate.
func (a *App) UsesOnlyCertificate() bool {
	id, _ := a.Identity()
	return id.Source != "" && id.Source != roleVariable && id.AccessKeyID == "" && id.SessionToken == ""
}

// LostCredentialAdvice is for an operator who cannot authenticate.
const LostCredentialAdvice = "If every administrator's credential is lost, share holders can run 'lockstep operator " +
	"root-access-key'"

// explainUnauthenticated replaces a node's refusal, which gives no reason, if the command line knows the reason.
func (a *App) explainUnauthenticated(err error) error {
	if kms.CodeOf(err) != kms.CodeUnauthenticated || a.loadStored().credentialsFile.Load() != nil {
		return err
	}
	s := a.loadStored()
	id, _ := a.Identity()
	switch {
	case id.Login != nil:
		what := "is not accepted, so it may have been revoked"
		if id.Login.Expired() {
			what = "has expired"
		} else if id.SessionToken == noToken {
			what = "predates a change to the profile's addresses"
		}
		advice := fmt.Sprintf("your login %s: run '%s'", what, a.LoginCommand(id.Login.Asked))
		if p := a.ownProfile(); p.Credentials != "" || p.ClientCert != "" {
			advice += ", or 'lockstep logout' to use the profile's own identity"
		}
		return errors.New(advice)
	case id.Source != "":
		return err
	case s.profile != nil && a.ownProfile().File == "":
		return fmt.Errorf("no access key is set, and profile %s applies only to its own addresses: set %s and %s",
			s.name, idVariable, secretVariable)
	}
	return fmt.Errorf("no access key is set: set %s and %s, or run '%s'. %s", idVariable, secretVariable,
		a.LoginCommand(profile.Role{}), LostCredentialAdvice)
}
