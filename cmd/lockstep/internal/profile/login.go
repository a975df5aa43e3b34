package profile

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	awsarn "github.com/aws/aws-sdk-go-v2/aws/arn"

	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

const loginVersion = 1

// Login is a session that 'lockstep login' obtained. Its file holds this struct as JSON.
type Login struct {
	Version int       `json:"version"`
	Profile string    `json:"profile,omitempty"` // the file of the profile under which the person logged in
	Addrs   []string  `json:"addrs"`             // the only addresses to which the session may be sent
	Asked   Role      `json:"asked"`
	Made    time.Time `json:"made"`

	Session kms.SessionAnswer `json:"session"`
	// Earlier has the sessions that this login has replaced, so that a logout can revoke their copies too.
	Earlier []kms.SessionAnswer `json:"earlier,omitempty"`

	file string
}

// Role names a role. An empty Account stands for the operator account, whose number the command line does not know.
type Role struct {
	Account string `json:"account,omitempty"`
	Name    string `json:"name"`
}

// ParseRole returns the role that is given by its ARN, or by its name and an account.
func ParseRole(role, account string) Role {
	if parts, err := awsarn.Parse(role); err == nil {
		account, role = parts.AccountID, parts.Resource
	}
	return Role{account, role[strings.LastIndex(role, "/")+1:]}
}

// Account returns the account of the session.
func (l *Login) Account() string { return ParseRole(l.Session.AssumedRoleARN, "").Account }

// Person returns the name under which the audit trail shows the session.
func (l *Login) Person() string { return path.Base(l.Session.AssumedRoleARN) }

// Is reports whether the login is one for the role. A role without a name stands for any role of its account, and the
// zero Role for any role at all.
func (l *Login) Is(r Role) bool {
	sameAccount := r.Account == l.Asked.Account || r.Account == l.Account()
	return r == Role{} || sameAccount && (r.Name == "" || strings.EqualFold(r.Name, l.Asked.Name))
}

// Expired reports whether the session has ended by this machine's clock.
func (l *Login) Expired() bool { return !time.Now().Before(l.Session.Expiration) }

const maxEarlier = 16

// LiveSessions returns the login's present and earlier sessions that have not expired, the newest first.
func (l *Login) LiveSessions() []kms.SessionAnswer {
	return slices.DeleteFunc(append([]kms.SessionAnswer{l.Session}, l.Earlier...),
		func(s kms.SessionAnswer) bool { return !time.Now().Before(s.Expiration) })
}

// Touches reports whether the login was made under the profile's file. One that was made without a profile must
// also be for any of the addresses.
func (l *Login) Touches(profile string, addrs []string) bool {
	return l.Profile == profile &&
		(profile != "" || slices.ContainsFunc(addrs, func(a string) bool { return Covers(l.Addrs, []string{a}) }))
}

// Logins returns the logins, the newest first. It skips files that it cannot read, since logging in replaces them.
func (s Store) Logins() (all []*Login) {
	for _, entry := range s.list("logins") {
		l := &Login{file: filepath.Join(string(s), "logins", entry.Name())}
		if filepath.Ext(l.file) != ".json" {
			continue
		}
		content, err := text.ReadText(l.file, maxFileBytes)
		if err == nil && json.Unmarshal(content, l) == nil && l.Version == loginVersion {
			all = append(all, l)
		}
		clear(content)
	}
	slices.SortFunc(all, func(a, b *Login) int { return b.Made.Compare(a.Made) })
	return all
}

// SaveLogin stores a login as the newest. It replaces the cluster's logins for the same role, and those that have
// expired.
func (s Store) SaveLogin(l *Login) error {
	if err := s.Check(); err != nil {
		return err
	}
	key, _ := json.Marshal([]any{l.Profile, l.Addrs, l.Asked}) // Marshalling strings cannot fail.
	sum := sha256.Sum256(key)
	l.file = filepath.Join(string(s), "logins", hex.EncodeToString(sum[:16])+".json")
	l.Version, l.Made = loginVersion, time.Now()
	replaces := func(old *Login) bool {
		return old.Touches(l.Profile, l.Addrs) && old.Is(Role{l.Account(), l.Asked.Name})
	}
	for _, old := range s.Logins() {
		if replaces(old) && Covers(old.Addrs, l.Addrs) {
			l.Earlier = append(l.Earlier, old.LiveSessions()...)
		}
	}
	l.Earlier = l.Earlier[:min(len(l.Earlier), maxEarlier)]
	content, err := json.Marshal(l)
	if err != nil {
		return err
	}
	defer clear(content)
	if err := writePrivate(l.file, content); err != nil {
		return err
	}
	_, err = s.RemoveLogins(func(old *Login) bool {
		return old.file != l.file && (replaces(old) || old.Touches(l.Profile, l.Addrs) && len(old.LiveSessions()) == 0)
	})
	return err
}

// RemoveLogins deletes the selected logins and returns them.
func (s Store) RemoveLogins(selected func(*Login) bool) (removed []*Login, err error) {
	for _, l := range s.Logins() {
		if !selected(l) {
			continue
		}
		if err := os.Remove(l.file); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return removed, err
		}
		removed = append(removed, l)
	}
	return removed, nil
}
