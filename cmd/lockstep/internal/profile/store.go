package profile

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/lockstep-kms/lockstep/internal/text"
)

// Store is the folder with one person's named profiles and logins. It is "" if the environment names no home.
//
//	profiles/NAME.yaml   a profile
//	default-profile      the name of the profile that applies when none is named
//	logins/HASH.json     a Login
type Store string

// StoreOf returns the store that the environment names. It does not ask the operating system for the home directory,
// so that a test with an environment of its own cannot reach the real one.
func StoreOf(env func(string) string) Store {
	for _, place := range [][2]string{{"XDG_CONFIG_HOME"}, {"APPDATA"}, {"HOME", ".config"}} {
		if dir := env(place[0]); filepath.IsAbs(dir) { // The XDG specification has relative paths ignored.
			return Store(filepath.Join(dir, place[1], "lockstep"))
		}
	}
	return ""
}

// Check returns an error if there is no place for the store.
func (s Store) Check() error {
	if s == "" {
		return errors.New("cannot determine the directory for profiles and logins: set HOME or XDG_CONFIG_HOME")
	}
	return nil
}

var namePattern = text.Pattern(`^[A-Za-z0-9][\w.-]{0,63}$`)

// File returns the file of a named profile, whether or not it exists.
func (s Store) File(name string) (string, error) {
	if !namePattern().MatchString(name) {
		return "", fmt.Errorf("%.70q is not a valid profile name: use up to 64 letters, digits and '._-'", name)
	}
	return filepath.Join(string(s), "profiles", name+".yaml"), s.Check()
}

// Names returns the names of the profiles in order.
func (s Store) Names() (names []string) {
	for _, entry := range s.list("profiles") {
		if name, ok := strings.CutSuffix(entry.Name(), ".yaml"); ok && namePattern().MatchString(name) {
			names = append(names, name)
		}
	}
	return names
}

// list returns the entries of one of the store's folders. A folder that cannot be read counts as empty, because
// services often run without access to a home.
func (s Store) list(folder string) []fs.DirEntry {
	if s == "" {
		return nil
	}
	entries, _ := os.ReadDir(filepath.Join(string(s), folder))
	return entries
}

// Read returns a named profile as it is written.
func (s Store) Read(name string) (*Profile, error) {
	file, err := s.File(name)
	if err != nil {
		return nil, err
	}
	p, err := Read(file)
	if !errors.Is(err, fs.ErrNotExist) {
		return p, err
	}
	if _, err := os.Stat(filepath.Join(name, FileName)); err == nil {
		return nil, fmt.Errorf("there is no profile %s: to use the folder with that name, specify ./%[1]s", name)
	}
	if names := s.Names(); len(names) > 0 {
		return nil, fmt.Errorf("there is no profile %s; available profiles: %s", name, strings.Join(names, ", "))
	}
	return nil, fmt.Errorf("there is no profile %s: create it with 'lockstep profile add'", name)
}

// Find returns a profile as it is written. The profile is given by its name, or by a path with a slash.
func (s Store) Find(nameOrPath string) (*Profile, error) {
	if nameOrPath == "." || filepath.Base(nameOrPath) != nameOrPath {
		return Read(nameOrPath)
	}
	return s.Read(nameOrPath)
}

// Open is like Find, but returns the settings that apply. See [Profile.Resolve].
func (s Store) Open(nameOrPath string) (*Profile, error) {
	p, err := s.Find(nameOrPath)
	if err != nil {
		return nil, err
	}
	if p, err = p.Resolve(); err != nil {
		return nil, fmt.Errorf("profile %s: %w", nameOrPath, err)
	}
	return p, nil
}

// Remove deletes a named profile and its logins, but not the files that it names.
func (s Store) Remove(name string) error {
	file, err := s.File(name)
	if err != nil {
		return err
	}
	if _, err := os.Lstat(file); err != nil {
		_, err = s.Read(name) // This error lists the profiles that exist.
		return err
	}
	if _, err := s.RemoveLogins(func(l *Login) bool { return l.Profile == file }); err != nil {
		return err
	}
	if s.Default() == name {
		if err := s.SetDefault(""); err != nil {
			return err
		}
	}
	return os.Remove(file)
}

func (s Store) defaultFile() string { return filepath.Join(string(s), "default-profile") }

// Default returns the name of the default profile, or "" if there is none.
func (s Store) Default() string {
	if s == "" {
		return ""
	}
	name, _ := text.ReadText(s.defaultFile(), maxFileBytes)
	return strings.TrimSpace(string(name))
}

// SetDefault chooses the default profile, or none if name is "".
func (s Store) SetDefault(name string) error {
	if err := s.Check(); err != nil {
		return err
	}
	return writePrivate(s.defaultFile(), []byte(name+"\n"))
}
