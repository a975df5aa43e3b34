package wire

import (
	"github.com/lockstep-kms/lockstep/kms"
)

func kmipRoutes() []Route {
	return []Route{
		opRoute(kms.OpListObjects, "GET", "/v1/kmip/objects", "Lists the KMIP objects, and who last fetched each.",
			"Returns one page of the KMIP objects, and who last fetched each."),
		opRoute(kms.OpRestoreObject, "POST", "/v1/kmip/objects/{object}/restore",
			"Brings back a KMIP object that a client has destroyed."),
		opRoute(kms.OpRenameObject, "POST", "/v1/kmip/objects/{object}/rename", "Gives a KMIP object another name."),
		opRoute(kms.OpCreateKMIPClient, "POST", "/v1/kmip/clients", "Creates a KMIP client."),
		opRoute(kms.OpListKMIPClients, "GET", "/v1/kmip/clients", "Lists the KMIP clients."),
		opRoute(kms.OpRenewKMIPClient, "POST", "/v1/kmip/clients/{name}/renew",
			"Gives a KMIP client another certificate."),
		opRoute(kms.OpRevokeKMIPClient, "POST", "/v1/kmip/clients/{name}/revoke", "Ends a KMIP client's certificates."),
	}
}
