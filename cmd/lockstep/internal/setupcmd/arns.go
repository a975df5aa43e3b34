package setupcmd

import (
	"cmp"
	"fmt"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
)

// arnParts holds the settings that are part of ARNs, in the form of config.yaml. An empty one has its default.
type arnParts struct {
	Partition string     `yaml:"partition,omitempty"`
	Account   string     `yaml:"operator_account_id,omitempty"`
	Regions   regionList `yaml:"regions,omitempty,flow"`
}

type regionList []string

// UnmarshalYAML also accepts a comma-separated text, as a node does.
func (l *regionList) UnmarshalYAML(n *yaml.Node) error {
	if n.Kind != yaml.ScalarNode {
		return n.Decode((*[]string)(l))
	}
	*l = strings.Fields(strings.ReplaceAll(n.Value, ",", " "))
	return nil
}

var defaultARNs = arnParts{"aws", "000000000000", []string{"us-east-1"}}

// or fills the empty settings from other.
func (a arnParts) or(other arnParts) arnParts {
	if len(a.Regions) == 0 {
		a.Regions = other.Regions
	}
	return arnParts{cmp.Or(a.Partition, other.Partition), cmp.Or(a.Account, other.Account), a.Regions}
}

// String includes the defaults, so that equal texts mean equal settings.
func (a arnParts) String() string {
	a = a.or(defaultARNs)
	return fmt.Sprintf("partition %s, operator_account_id %s and regions %s", a.Partition, a.Account,
		strings.Join(a.Regions, ","))
}

// planARNs prefers the newest node's folder, which may have been edited, to the earlier runs. It refuses a flag that
// contradicts a folder.
func (p *plan) planARNs(given arnParts) error {
	for _, n := range p.all {
		file := p.path(n.name, configFile)
		has, err := readUpkeep(file)
		if err != nil {
			continue // The folder of a node may be deleted once it is installed.
		}
		if given.or(has.arnParts).String() != has.arnParts.String() {
			return fmt.Errorf("%s has %s, and all nodes need the same. If no node has started yet, choose another "+
				"--out. If that file is outdated, correct it", file, has.arnParts)
		}
		p.upkeep.arnParts = has.arnParts
	}
	p.upkeep.arnParts = given.or(p.upkeep.arnParts)
	return nil
}

// warnOfARNs reports folders that disagree.
func (p *plan) warnOfARNs(app *cli.App) {
	for _, n := range p.all {
		has, err := readUpkeep(p.path(n.name, configFile))
		if err == nil && has.arnParts.String() != p.upkeep.arnParts.String() {
			app.Say(fmt.Sprintf("Warning: %s has %s, but another folder has %s. Correct the wrong one.",
				p.path(n.name, configFile), has.arnParts, p.upkeep.arnParts))
		}
	}
}
