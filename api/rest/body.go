package rest

import (
	"encoding/base64"
	jsonv1 "encoding/json"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"reflect"
	"slices"

	"github.com/lockstep-kms/lockstep/api/door"
	"github.com/lockstep-kms/lockstep/kms"
)

var (
	// wrappedBase64 ignores CR and LF in binary fields, because base64(1) and SQL functions write lines of 76.
	wrappedBase64 = jsonv1.ParseBytesWithLooseRFC4648(true)
	// damagedItems is for requests whose only binary fields are the ciphertexts of items.
	damagedItems = json.WithUnmarshalers(json.UnmarshalFromFunc(decodeItemCiphertext))
)

// decodeBody returns the route's request with the fields of the body.
func (b *binding) decodeBody(body []byte) (any, error) {
	request := reflect.New(b.route.Request).Interface()
	err := door.DecodeWith(body, request, wrappedBase64)
	if err == nil || !hasDecryptItems(b.route.Request) {
		return request, err
	}

	// One damaged row must not fail its batch. This decoding is slower, and copies only ciphertexts and contexts.
	request = reflect.New(b.route.Request).Interface()
	return request, door.DecodeWith(body, request, damagedItems)
}

func hasDecryptItems(request reflect.Type) bool {
	return slices.ContainsFunc(reflect.VisibleFields(request), func(f reflect.StructField) bool {
		return f.Type == reflect.TypeFor[[]kms.DecryptItem]()
	})
}

// decodeItemCiphertext turns a string that is not base64 into a byte that the service refuses as an invalid ciphertext.
func decodeItemCiphertext(d *jsontext.Decoder, ciphertext *[]byte) error {
	if d.PeekKind() != '"' {
		return errors.ErrUnsupported // The default decoding handles null, and refuses other types.
	}
	token, err := d.ReadToken()
	if err != nil {
		return err
	}

	*ciphertext, err = base64.StdEncoding.DecodeString(token.String())
	if err != nil {
		*ciphertext = []byte{0}
	}
	return nil
}
