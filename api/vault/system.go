package vault

import (
	"net/http"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/kms"
)

// apiVersion is what the door gives as Vault's version. Clients parse it as a semantic version and choose features by it.
const apiVersion = "1.15.0+lockstep"

var fixedMounts = unsupported("mounts cannot be enabled, tuned or disabled: transit/ and KV version 2 are always there")

var systemRoutes = []route{
	{"sys/health", verbs{read: health}},
	{"sys/seal-status", verbs{read: sealStatus}},
	{"sys/init", verbs{read: initStatus}},
	{"sys/mounts", verbs{read: listMounts}},
	{"sys/mounts/{mount}", verbs{read: readMount, write: fixedMounts, remove: fixedMounts}},
	{"sys/mounts/{mount}/tune", verbs{read: readTuning, write: fixedMounts}},
	{"sys/internal/ui/mounts/{mount}/{path...}", verbs{read: readMount}},
}

// health never reports a standby: every unsealed node serves.
func health(r *request) (*answer, error) {
	h := r.door.node.Health()
	parameter, status := "activecode", http.StatusOK
	switch {
	case !h.Initialized:
		parameter, status = "uninitcode", http.StatusNotImplemented
	case h.Sealed:
		parameter, status = "sealedcode", http.StatusServiceUnavailable
	case !h.CanServeCrypto:
		parameter, status = "", http.StatusServiceUnavailable
	}
	if parameter != "" {
		if status = r.parseNumber(parameter, r.http.URL.Query().Get(parameter), status); status < 200 || status > 599 {
			return nil, kms.Errorf(kms.CodeValidation, "%s must be a status from 200 to 599", parameter)
		}
	}
	return &answer{status: status, bare: true, top: object{
		"initialized": h.Initialized, "sealed": h.Sealed, "standby": false, "performance_standby": false, "reason": h.Reason,
		"server_time_utc": time.Now().Unix(), "version": apiVersion, "cluster_name": "lockstep", "cluster_id": clusterID(h),
	}}, nil
}

func clusterID(h wire.HealthAnswer) string {
	if h.UnsealClusters == nil {
		return ""
	}
	return (*h.UnsealClusters)[0]
}

func sealStatus(r *request) (*answer, error) {
	s := r.door.node.SealStatus()
	return &answer{bare: true, top: object{
		"type": "shamir", "initialized": s.Initialized, "sealed": s.Sealed, "t": s.Threshold, "n": s.Shares, "progress": s.Progress,
		"nonce": s.AttemptLabel, "version": apiVersion, "cluster_name": "lockstep", "cluster_id": clusterID(r.door.node.Health()),
		"storage_type": "raft",
	}}, nil
}

func initStatus(r *request) (*answer, error) {
	return &answer{bare: true, top: object{"initialized": r.door.node.SealStatus().Initialized}}, nil
}

// reserved reports whether a first path segment is one of Vault's own. Every other one is a KV mount.
func reserved(mount string) bool {
	switch strings.ToLower(mount) {
	case "sys", "auth", "transit", "identity", "cubbyhole":
		return true
	}
	return false
}

func tuning() object {
	return object{"default_lease_ttl": 0, "max_lease_ttl": 0, "force_no_cache": false}
}

func describeMount(name string) object {
	kind, options := "kv", object{"version": "2"}
	if name == "transit" {
		kind, options = name, nil
	}
	return object{"type": kind, "path": name + "/", "accessor": kind + "_" + name, "description": "", "options": options,
		"config": tuning(), "local": false, "seal_wrap": false, "external_entropy_access": false}
}

// aboutMounts answers any authenticated caller: databases do not start unless they can read it, and it is the same for everybody.
// Older clients read the members at the top level.
func aboutMounts(r *request, data object) (*answer, error) {
	if name := r.vars["mount"]; name != "transit" && reserved(name) {
		r.refuse("no secrets engine is mounted at %s/", name)
	}
	_, err := r.identify()
	return &answer{data: data, top: data}, err
}

func listMounts(r *request) (*answer, error) {
	return aboutMounts(r, object{"transit/": describeMount("transit"), "kv/": describeMount("kv")})
}

func readMount(r *request) (*answer, error) { return aboutMounts(r, describeMount(r.vars["mount"])) }

func readTuning(r *request) (*answer, error) {
	data := tuning()
	data["description"], data["options"] = "", describeMount(r.vars["mount"])["options"]
	return aboutMounts(r, data)
}
