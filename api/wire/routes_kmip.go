package wire

import (
	"github.com/lockstep-kms/lockstep/kms"
)

func kmipRoutes() []Route {
	return []Route{
		opRoute(kms.OpListObjects, "GET", "/v1/kmip/objects", "Lists the KMIP objects, and who last fetched each.",
			"Returns one page of the KMIP objects, and who last fetched each."),
		opRoute(kms.OpGenerateObject, "POST", "/v1/kmip/objects", "Creates an AES-256 key for KMIP clients."),
		opRoute(kms.OpDeactivateObject, "POST", "/v1/kmip/objects/{object}/revoke", "Revokes a KMIP object."),
		opRoute(kms.OpRestoreObject, "POST", "/v1/kmip/objects/{object}/restore",
			"Restores a KMIP object that a client has destroyed."),
		opRoute(kms.OpRenameObject, "POST", "/v1/kmip/objects/{object}/rename", "Renames a KMIP object."),
		opRoute(kms.OpCreateKMIPClient, "POST", "/v1/kmip/clients", "Creates a KMIP client."),
		opRoute(kms.OpListKMIPClients, "GET", "/v1/kmip/clients", "Lists the KMIP clients."),
		opRoute(kms.OpRenewKMIPClient, "POST", "/v1/kmip/clients/{name}/renew",
			"Issues another certificate for a KMIP client."),
		opRoute(kms.OpRevokeKMIPClient, "POST", "/v1/kmip/clients/{name}/revoke",
			"Revokes a KMIP client's certificates."),
	}
}
