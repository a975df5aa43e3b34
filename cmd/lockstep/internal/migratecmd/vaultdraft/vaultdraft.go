// Package vaultdraft translates Vault's policies and roles into a script that creates their equivalents in a cluster.
//
// The script is a draft for a person to read, and this package changes nothing. It leaves out what it cannot express,
// compares its result with Vault's rules, and remarks on every difference. TranslateFile does so for a single policy.
package vaultdraft

import "fmt"

// Engine is the kind of a mount.
type Engine string

// The engines that have an equivalent.
const (
	Transit    Engine = "transit"
	KV         Engine = "kv-v2"
	KVVersion1 Engine = "kv-v1"
)

// Mount is a secrets engine in Vault.
type Mount struct {
	Path   string // without slashes at its ends
	Engine Engine

	IsImplicit     bool              // It is not enabled, but a policy file names it.
	IsVersion2Here bool              // It is KV version 1 in Vault, but the cluster has it as version 2.
	NoUpsert       bool              // Vault's encrypt creates no keys.
	Keys           map[string]string // the types of Vault's transit keys by their names; "" if a type is unknown
	KeysHere       []string          // the names of the keys that the cluster has in the mount
	OtherSecrets   []string          // the paths of the cluster's secrets in the mount that are not from Vault
}

// Draft collects the equivalents. Set the first group of members, then add the policies, and then the auth methods.
type Draft struct {
	Partition string  `json:"-"`
	Account   string  `json:"-"`
	Region    string  `json:"-"` // where the rights hold; "" if the cluster does not tell
	Source    string  `json:"-"` // identifies the Vault
	Mounts    []Mount `json:"-"`

	Policies []Policy  `json:"policies,omitempty"`
	Methods  []*Method `json:"auth_methods,omitempty"`
	Review   []string  `json:"review,omitempty"` // remarks on the draft as a whole
}

func (d *Draft) arn(service, region, resource string) string {
	return fmt.Sprintf("arn:%s:%s:%s:%s:%s", d.Partition, service, region, d.Account, resource)
}

// Remarks returns the remarks of the script, each after the name of its subject.
func (d *Draft) Remarks() (all []string) {
	add := func(subject string, remarks []string) {
		for _, remark := range remarks {
			all = append(all, subject+remark)
		}
	}
	add("", d.Review)
	for _, m := range d.Methods {
		add("auth/"+m.Path+": ", m.Review)
		for _, r := range m.Roles {
			add("Role "+r.Name+" of auth/"+m.Path+": ", r.Review)
		}
	}
	for _, p := range d.Policies {
		add("Policy "+p.Name+": ", p.Review)
	}
	return all
}
