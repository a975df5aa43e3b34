// Package profile stores what the command line remembers between calls: profiles, which say how to reach a cluster,
// and logins, which are the credentials that 'lockstep login' obtained.
//
// Both belong to a list of addresses, and [Covers] decides whether they may be used for a request.
package profile

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/outfile"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/internal/yamlfile"
	"github.com/lockstep-kms/lockstep/kms"
)

// FileName is the name of the profile in a folder that is given as a profile.
const FileName = "profile.yaml"

// maxFileBytes limits every file that this package reads.
const maxFileBytes = 64 << 10

// Profile holds the settings for one cluster. Its file is a YAML mapping with the keys that fields lists. A relative
// path in the file starts at the file's folder, so that the folder can be moved.
type Profile struct {
	From         string // another profile, which supplies the settings that this one leaves empty
	Addrs        []string
	CACert       string
	ClientCert   string
	ClientKey    string
	Credentials  string // a file in the form that --credentials takes
	Region       string
	Site         string
	Account      string
	Role         string              // the role that 'lockstep login' asks for by default
	Console      string              // the console's URL for 'lockstep login', if it is not that of a node
	InitToken    kms.SensitiveString // the init_token of the nodes
	MetricsToken kms.SensitiveString // the metrics_token of the nodes

	File string // the absolute path of the file that the profile was read from
}

// A field is a setting of a profile that has a single value.
type field struct {
	key    string
	value  *string
	isPath bool
}

const addrKey = "addr"

func (p *Profile) fields() []field {
	return []field{{"from", &p.From, true}, {"cacert", &p.CACert, true}, {"client_cert", &p.ClientCert, true},
		{"client_key", &p.ClientKey, true}, {"credentials", &p.Credentials, true}, {"region", &p.Region, false},
		{"site", &p.Site, false},
		{"account", &p.Account, false}, {"role", &p.Role, false}, {"console", &p.Console, false},
		{"init_token", (*string)(&p.InitToken), false}, {"metrics_token", (*string)(&p.MetricsToken), false}}
}

// Path returns the absolute path of a file that the profile names.
func (p *Profile) Path(name string) string {
	if name == "" || filepath.IsAbs(name) {
		return name
	}
	return filepath.Join(filepath.Dir(p.File), name)
}

// Marshal returns the content of the profile's file.
func (p *Profile) Marshal() ([]byte, error) {
	if err := p.check(); err != nil {
		return nil, err
	}
	out := bytes.NewBufferString("# A profile of the lockstep command: see 'lockstep profile --help'.\n")
	add := func(key string, value any) {
		line, _ := yaml.Marshal(map[string]any{key: value}) // Marshalling strings cannot fail.
		out.Write(line)
	}
	if len(p.Addrs) > 0 {
		add(addrKey, p.Addrs)
	}
	for _, f := range p.fields() {
		if *f.value != "" {
			add(f.key, *f.value)
		}
	}
	return out.Bytes(), nil
}

// Write creates or replaces the profile's file atomically. Only its owner can read the file.
func (p *Profile) Write(file string) error {
	content, err := p.Marshal()
	if err != nil {
		return err
	}
	return writePrivate(file, content)
}

// Read returns the profile in a file, or in the file FileName of a folder, as it is written there.
func Read(path string) (*Profile, error) {
	file, err := filepath.Abs(path)
	if err != nil {
		return nil, err
	}
	if info, err := os.Stat(file); err == nil && info.IsDir() {
		file = filepath.Join(file, FileName)
	}
	content, err := text.ReadText(file, maxFileBytes)
	if err != nil {
		return nil, err
	}
	p, err := parse(content)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	p.File = file
	return p, nil
}

// Resolve returns the settings that apply: p's own and those of the profile that p.From names, with absolute paths.
func (p *Profile) Resolve() (*Profile, error) {
	base := &Profile{}
	if p.From != "" {
		var err error
		if base, err = Read(p.Path(p.From)); err != nil {
			return nil, fmt.Errorf("this profile inherits settings from another profile, which cannot be read: %w", err)
		}
		if base.From != "" {
			return nil, fmt.Errorf("this profile inherits settings from %s, which itself has a 'from' setting; "+
				"profiles can inherit only one level", base.File)
		}
	}
	all := *p
	if len(p.Addrs) == 0 {
		all.Addrs = base.Addrs
	} else if !Covers(base.Addrs, p.Addrs) {
		// The other profile's identity is meant for its own addresses only.
		base.ClientCert, base.ClientKey, base.Credentials, base.InitToken, base.MetricsToken = "", "", "", "", ""
	}
	inherited := base.fields()
	for i, f := range all.fields() {
		own, other := *f.value, *inherited[i].value
		if f.isPath {
			own, other = p.Path(own), base.Path(other)
		}
		*f.value = cmp.Or(own, other)
	}
	return &all, nil
}

// parse parses a profile's file. Its errors quote no value, because a value may be a token.
func parse(content []byte) (*Profile, error) {
	document, err := yamlfile.Parse(content)
	if err != nil {
		return nil, err
	}
	if document.Kind != yaml.MappingNode {
		return nil, errors.New("the file is not a profile: expected lines such as 'addr: https://kms1:8200'")
	}
	p := &Profile{}
	for _, e := range document.Entries {
		if err := p.set(e.Key, &e.Value.Node); err != nil {
			return nil, fmt.Errorf("line %d: %w", e.Line, err)
		}
	}
	return p, p.check()
}

func (p *Profile) set(key string, value *yaml.Node) error {
	if key == addrKey {
		list := []string{""}
		if value.Decode(&list[0]) != nil && value.Decode(&list) != nil {
			return errors.New("addr takes a list of URLs")
		}
		p.Addrs = SplitAddrs(strings.Join(list, ","))
		return nil
	}
	known := []string{addrKey}
	for _, f := range p.fields() {
		if known = append(known, f.key); f.key != key {
			continue
		}
		if value.Decode(f.value) != nil {
			return fmt.Errorf("%s takes a single value", key)
		}
		return nil
	}
	return fmt.Errorf("unknown profile setting %.20q; valid settings: %s", key, strings.Join(known, ", "))
}

func (p *Profile) check() error {
	if len(p.Addrs) == 0 && p.From == "" {
		return errors.New("a profile needs addr, the setting that lists the node URLs")
	}
	for i, addr := range p.Addrs {
		if !IsURL(addr) {
			return fmt.Errorf("address %d is not a URL such as https://kms1:8200", i+1)
		}
	}
	if p.Console != "" && !IsURL(p.Console) {
		return errors.New("the console setting is not a URL such as https://kms.example.com")
	}
	if (p.ClientCert == "") != (p.ClientKey == "") {
		return errors.New("a client certificate and its key must be set together")
	}
	return nil
}

// SplitAddrs splits a comma-separated list of URLs.
func SplitAddrs(list string) []string {
	var all []string
	for addr := range strings.SplitSeq(list, ",") {
		if addr = strings.TrimSpace(addr); addr != "" {
			all = append(all, addr)
		}
	}
	return all
}

// Covers reports whether every one of the asked addresses is among own. It compares URLs and resolves no names, because
// whoever answers for a name must not decide where credentials go.
func Covers(own, asked []string) bool {
	for _, addr := range asked {
		addr = canonical(addr)
		if addr == "" || !slices.ContainsFunc(own, func(o string) bool { return canonical(o) == addr }) {
			return false
		}
	}
	return len(asked) > 0
}

// IsURL reports whether addr can be the URL of a node.
func IsURL(addr string) bool { return canonical(addr) != "" }

// canonical returns one spelling for all spellings of a node's URL, or "" if addr is no such URL.
func canonical(addr string) string {
	u, err := url.Parse(addr)
	if err != nil || u.Hostname() == "" || u.User != nil {
		return ""
	}
	port, known := map[string]string{"http": ":80", "https": ":443"}[u.Scheme]
	if !known {
		return ""
	}
	return u.Scheme + "://" + strings.TrimSuffix(strings.ToLower(u.Host), port) +
		strings.TrimRight(u.EscapedPath(), "/")
}

// writePrivate replaces a file atomically with one of mode 0600, and creates missing folders with mode 0700.
func writePrivate(file string, content []byte) error {
	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		return err
	}
	return outfile.Replace(file, content, 0o600)
}
