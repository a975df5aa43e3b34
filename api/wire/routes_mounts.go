package wire

import "github.com/lockstep-kms/lockstep/kms"

func mountRoutes() []Route {
	return []Route{
		opRoute(kms.OpCreateMount, "POST", "/v1/mounts", "Enables a transit or KV mount for Vault clients."),
		opRoute(kms.OpListMounts, "GET", "/v1/mounts", "Lists the mounts that are enabled or hold data.",
			"Returns one page of the mounts that are enabled or hold data."),
		opRoute(kms.OpDescribeMount, "GET", "/v1/mounts/{mount}", "Describes a mount."),
		opRoute(kms.OpUpdateMount, "PUT", "/v1/mounts/{mount}", "Changes the settings of a mount."),
		opRoute(kms.OpDeleteMount, "DELETE", "/v1/mounts/{mount}", "Disables a mount that holds no keys or secrets."),
	}
}
