package rest

import (
	"errors"

	"github.com/lockstep-kms/lockstep/api/door"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/validate"
)

// explain returns err in the terms of the route. The service and the decoder word their errors for the AWS API too.
func (b *binding) explain(err error) error {
	e := *kms.AsError(err)
	e.Message = validate.RESTMessage(&e, b.route.Request)

	if id, ok := errors.AsType[*kms.InvalidKeyID](err); ok && e.Code == kms.CodeInvalidKeyID {
		advice := "Specify a key ID or ARN. Where an alias is accepted, write alias/NAME, or alias%2FNAME in a path."
		if id.IsAlias {
			advice = "This operation does not accept an alias. Specify the key's ID or ARN."
		}
		e.Message = "Invalid key identifier '" + id.Given + "'. " + advice
	}

	writesValue := b.route.Operation == kms.OpPutSecret || b.route.Operation == kms.OpImportSecret
	wrong, isWrong := errors.AsType[door.WrongType](err)
	if writesValue && isWrong && wrong.LastToken() == "value" && wrong.Parent() != "/metadata" {
		e.Message += " Encode the text of the secret's JSON object in standard base64, and send that as a string."
	}
	return &e
}
