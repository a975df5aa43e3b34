package kms

import (
	"cmp"
	"strings"
)

// ResourceObject is a KMIP object or scope in the caller's account.
const ResourceObject ResourceKind = "object"

func kmipOp[Request, Answer any](name string, o Operation) *Operation {
	o.Name = name
	o.Action = "kmip:" + strings.Replace(name, "KMIP", "", 1)
	o.Source = sourceLockstep
	o.Resource = cmp.Or(o.Resource, ResourceObject)
	return op[Request, Answer](o)
}

// editObjectOp declares a change of an existing object. Members serve objects without asking the leader, so the change
// waits for them as a revocation does.
func editObjectOp[Request, Answer any](name string) *Operation {
	return kmipOp[Request, Answer](name, Operation{Mutates: true, Revokes: true})
}

// These operations are those of KMIP's clients, who act in the scope of their certificate.
var (
	OpQueryKMIP           = kmipOp[Empty, Empty]("QueryKMIP", Operation{Crypto: true})
	OpCreateObject        = kmipOp[CreateObjectRequest, ObjectIDAnswer]("CreateObject", Operation{Mutates: true})
	OpRegisterObject      = kmipOp[RegisterObjectRequest, ObjectIDAnswer]("RegisterObject", Operation{Mutates: true})
	OpLocateObjects       = kmipOp[LocateObjectsRequest, LocateObjectsAnswer]("LocateObjects", Operation{})
	OpGetObject           = kmipOp[ObjectRequest, Object]("GetObject", Operation{Crypto: true})
	OpGetObjectAttributes = kmipOp[ObjectRequest, ObjectAttributesAnswer]("GetObjectAttributes",
		Operation{Crypto: true})

	OpEncryptWithObject = kmipOp[ObjectCipherRequest, ObjectCipherAnswer]("EncryptWithObject", Operation{Crypto: true})
	OpDecryptWithObject = kmipOp[ObjectCipherRequest, ObjectCipherAnswer]("DecryptWithObject", Operation{Crypto: true})

	OpSetObjectAttribute = editObjectOp[SetObjectAttributeRequest, SetObjectAttributeAnswer]("SetObjectAttribute")
	OpActivateObject     = editObjectOp[ObjectRequest, ObjectIDAnswer]("ActivateObject")
	OpRevokeObject       = editObjectOp[RevokeObjectRequest, ObjectIDAnswer]("RevokeObject")
	OpRekeyObject        = editObjectOp[RekeyObjectRequest, ObjectIDAnswer]("RekeyObject")
	OpDestroyObject      = editObjectOp[ObjectRequest, ObjectIDAnswer]("DestroyObject")
)

// These operations administer KMIP's clients and objects. None of them returns a value.
var (
	OpListObjects   = kmipOp[ListObjectsRequest, ListObjectsAnswer]("ListObjects", Operation{})
	OpRestoreObject = kmipOp[RestoreObjectRequest, ObjectEntry]("RestoreObject", Operation{Mutates: true})
	OpRenameObject  = editObjectOp[RenameObjectRequest, ObjectEntry]("RenameObject")

	OpGenerateObject = kmipOp[GenerateObjectRequest, ObjectEntry]("GenerateObject",
		Operation{Mutates: true, Created: true})
	OpDeactivateObject = editObjectOp[DeactivateObjectRequest, ObjectEntry]("DeactivateObject")

	OpCreateKMIPClient = kmipOp[CreateKMIPClientRequest, KMIPClientEntry]("CreateKMIPClient",
		Operation{Resource: ResourceIdentity, Mutates: true, Created: true})
	OpRenewKMIPClient = kmipOp[RenewKMIPClientRequest, KMIPClientEntry]("RenewKMIPClient",
		Operation{Resource: ResourceIdentity, Mutates: true})
	OpRevokeKMIPClient = kmipOp[RevokeKMIPClientRequest, KMIPClientEntry]("RevokeKMIPClient",
		Operation{Resource: ResourceIdentity, Mutates: true, Revokes: true})
	OpListKMIPClients = kmipOp[Empty, ListKMIPClientsAnswer]("ListKMIPClients", Operation{Resource: ResourceAccount})
)
