package vault

import (
	"net/http"
	"time"

	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/kms"
)

// apiVersion is the Vault version that the door reports. Clients parse it as a semantic version and use it to select
// features.
const apiVersion = "1.15.0+lockstep"

var systemRoutes = []route{
	{"sys/health", verbs{read: health}},
	{"sys/seal-status", verbs{read: sealStatus}},
	{"sys/init", verbs{read: initStatus}},
	{"sys/leader", verbs{read: leader}},
}

// health serves sys/health. It never reports a standby, because every unsealed node serves requests.
func health(r *request) (*response, error) {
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
		if status = r.parseNumber(parameter, queryValue(r.http, parameter), status); status < 200 || status > 599 {
			return nil, kms.Errorf(kms.CodeValidation, "%s must be a status from 200 to 599", parameter)
		}
	}
	return &response{status: status, noEnvelope: true, topLevel: object{
		"initialized": h.Initialized, "sealed": h.Sealed, "standby": false, "performance_standby": false, "reason": h.Reason,
		"server_time_utc": time.Now().Unix(), "version": apiVersion, "cluster_name": "lockstep", "cluster_id": clusterID(h),
		// vaultrs cannot parse a response without these.
		"replication_performance_mode": "disabled", "replication_dr_mode": "disabled", "enterprise": false,
		"echo_duration_ms": 0, "clock_skew_ms": 0,
	}}, nil
}

func clusterID(h wire.HealthAnswer) string {
	if h.UnsealClusters == nil {
		return ""
	}
	return (*h.UnsealClusters)[0]
}

func sealStatus(r *request) (*response, error) {
	s := r.door.node.SealStatus()
	return &response{noEnvelope: true, topLevel: object{
		"type": "shamir", "initialized": s.Initialized, "sealed": s.Sealed, "t": s.Threshold, "n": s.Shares, "progress": s.Progress,
		"nonce": s.AttemptLabel, "version": apiVersion, "cluster_name": "lockstep", "cluster_id": clusterID(r.door.node.Health()),
		"storage_type": "raft",
	}}, nil
}

func initStatus(r *request) (*response, error) {
	return &response{noEnvelope: true, topLevel: object{"initialized": r.door.node.SealStatus().Initialized}}, nil
}

// leader serves sys/leader. Every unsealed node is the active one, and names the address at which the client has
// reached it, so that a client that follows the leader stays with its load balancer.
func leader(r *request) (*response, error) {
	if h := r.door.node.Health(); h.Sealed || !h.Initialized {
		return nil, kms.Errorf(kms.CodeSealed, "The node is sealed.")
	}
	address := "https://" + r.http.Host
	if r.http.TLS == nil {
		address = "http://" + r.http.Host
	}
	return &response{noEnvelope: true, topLevel: object{"ha_enabled": true, "is_self": true, "leader_address": address,
		"leader_cluster_address": "", "performance_standby": false}}, nil
}
