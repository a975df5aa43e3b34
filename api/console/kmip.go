package console

import (
	"slices"

	"github.com/lockstep-kms/lockstep/kms"
)

const (
	kmipPath = "/ui/kmip"
	kmipRows = 50
)

func showKMIP(v *visit) error {
	if v.Field("of") == "clients" {
		v.loadPart("Clients", kms.OpListKMIPClients, &kms.Empty{})
		if all := partResponse[kms.ListKMIPClientsAnswer](v, "Clients"); all != nil {
			// The operation has no pages, and an account can have thousands of clients.
			marker := v.Field("marker")
			from := slices.IndexFunc(all.Clients, func(c kms.KMIPClientEntry) bool { return c.Name == marker })
			if all.Clients = all.Clients[max(from, 0):]; len(all.Clients) > kmipRows {
				v.Data["NextMarker"] = all.Clients[kmipRows].Name
				all.Clients = all.Clients[:kmipRows]
			}
		}
		return nil
	}
	v.loadPart("Objects", kms.OpListObjects, &kms.ListObjectsRequest{Scope: v.Field("scope"), Limit: kmipRows,
		Marker: v.Field("marker")})
	return nil
}

func restoreObject(v *visit) error {
	if v.Field("do") != "restore" {
		return errUnknownForm()
	}
	return v.change(kms.OpRestoreObject, &kms.RestoreObjectRequest{ObjectID: v.Field("object")},
		link(kmipPath, "scope", v.Field("scope"), "marker", v.Field("marker")), "The object was restored.")
}
