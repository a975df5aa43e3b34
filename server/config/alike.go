package config

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// likeness says what should be the same about a setting on all nodes.
type likeness int

const (
	own       likeness = iota // nothing
	sameValue                 // its value
	sameUse                   // whether it is set
)

// likenesses has a row for each setting, or for its whole group. A test checks that, and that no secret is compared.
var likenesses = map[string]likeness{
	"partition": sameValue, "operator_account_id": sameValue, "regions": sameValue, "limits": sameValue,
	"client_certificates": sameValue, "console": sameValue, "issuer_hosts": sameValue, "key_store_hosts": sameValue,
	"audit.durability": sameValue, "level_soak": sameValue, "backup.retain": sameValue,
	"raft.heartbeat_timeout": sameValue,

	"vault_listen": sameUse, "kmip_listen": sameUse, "trusted_proxies": sameUse,

	"name": own, "data_dir": own, "base_dir": own, "api_listen": own, "api_addr": own, "api_tls": own, "kmip_tls": own,
	"lean_http": own, "key_store_ca_file": own, "key_store_cert_file": own, "key_store_key_file": own,
	"proxy_from_environment": own, "peer_listen": own, "peer_addr": own, "peer_tls": own, "peers": own, "replica": own,
	"site": own, "stop_delay": own, "init_token": own, "metrics_listen": own, "metrics_token": own, "metrics_keys": own,
	"auto_unseal": own, "allow_unlocked_memory": own, "log": own, "dev": own,
	"audit.file": own, "audit.sinks": own, "audit.timeout": own, "audit.require": own, "audit.require_file": own,
	"audit.max_size": own, "audit.max_age": own, "audit.retain": own, "audit.compress": own, "audit.retain_size": own,
	"backup.schedule": own, "backup.to": own,
	"raft.election_timeout": own, "raft.commit_timeout": own, "raft.trailing_logs": own, "raft.trailing_bytes": own,
	"raft.snapshot_threshold": own, "raft.snapshot_bytes": own, "raft.snapshot_interval": own,
	"raft.checkpoint_interval": own,
}

func likenessOf(name string) (l likeness, listed bool) {
	if l, listed = likenesses[name]; !listed {
		group, _, _ := strings.Cut(name, ".")
		l, listed = likenesses[group]
	}
	return l, listed
}

// Alike returns the settings that should be the same on all nodes, by name.
func (c *Node) Alike() map[string]string {
	all := map[string]string{}
	for _, s := range Settings() {
		name, v := yamlName(s.Path), reflect.ValueOf(*c).FieldByIndex(s.Path)
		list, isList := v.Interface().([]string)
		switch l, _ := likenessOf(name); {
		case l == own:
		case l == sameUse && v.Len() > 0:
			all[name] = "set"
		case l == sameUse:
			all[name] = "not set"
		case name == "regions": // The first is the default.
			all[name] = fmt.Sprint(append(list[:1:1], slices.Sorted(slices.Values(list[1:]))...))
		case isList:
			all[name] = fmt.Sprint(slices.Sorted(slices.Values(list)))
		default:
			all[name] = fmt.Sprint(v)
		}
	}
	return all
}

// yamlName returns the dotted name of the field of Node at an index path, such as api_tls.cert_file.
func yamlName(path []int) string {
	var names []string
	for i := range path {
		names = append(names, reflect.TypeFor[Node]().FieldByIndex(path[:i+1]).Tag.Get("yaml"))
	}
	return strings.Join(names, ".")
}
