package awskms

import (
	"errors"
	"net/http"
	"reflect"
	"strings"

	"github.com/fxamacker/cbor/v2"

	"github.com/lockstep-kms/lockstep/kms"
)

// CBORPath is where the SDKs that prefer Smithy RPC v2 CBOR send GetResources. They use AWS JSON for every other
// operation of this door. See https://smithy.io/2.0/additional-specs/protocols/smithy-rpc-v2.html.
const CBORPath = "/service/ResourceGroupsTaggingAPI_20170126/operation/GetResources"

const (
	protocolHeader = "Smithy-Protocol"
	cborProtocol   = "rpc-v2-cbor"
	cborMapType    = 5 // the major type of a map, in the top three bits of its first byte

	// maxCBORItems exceeds the length of every valid list. It limits what an unauthenticated client can make the
	// decoder allocate.
	maxCBORItems = 256
)

// Like door.Decode, cborDecoder refuses unknown and repeated members. The options are valid.
var cborDecoder, _ = cbor.DecOptions{
	DupMapKey:         cbor.DupMapKeyEnforcedAPF,
	ExtraReturnErrors: cbor.ExtraDecErrorUnknownField,
	FieldNameMatching: cbor.FieldNameMatchingCaseSensitive,
	TagsMd:            cbor.TagsForbidden,
	MaxNestedLevels:   4,
	MaxArrayElements:  maxCBORItems,
	MaxMapPairs:       maxCBORItems,
}.DecMode()

// ServeCBOR serves a POST request for CBORPath.
func (d *Door) ServeCBOR(w http.ResponseWriter, q *http.Request) {
	var a *action
	// The protocol forbids these targets, from which a proxy could conclude that the request has another operation.
	hasTarget := q.Header[targetHeader] != nil || q.Header["X-Amzn-Target"] != nil
	if q.Header.Get(protocolHeader) == cborProtocol && !hasTarget {
		a = d.actions[taggingAPI.prefix+kms.OpGetResources.Name]
	}
	w.Header().Set(protocolHeader, cborProtocol)
	d.serve(w, q, a, rpcCBOR{})
}

// rpcCBOR is Smithy RPC v2 CBOR for GetResources, whose messages have no secrets, timestamps or blobs.
type rpcCBOR struct{}

func (rpcCBOR) contentType() string { return "application/cbor" }

func (rpcCBOR) decode(a *action, body []byte) (any, error) {
	in := reflect.New(a.input)
	if len(body) > 0 {
		err := cborDecoder.Unmarshal(body, in.Interface())
		if _, ok := errors.AsType[*cbor.MaxArrayElementsError](err); ok {
			return nil, kms.Errorf(kms.CodeValidation, "The body has a list that is too long.")
		}
		// The decoder also accepts null for a map, and its errors may quote the body.
		if err != nil || body[0]>>5 != cborMapType {
			return nil, kms.Errorf(kms.CodeInvalidRequest,
				"The body must be a CBOR map with only the operation's members, each once and with its own type.")
		}
	}
	return a.accept(in, nil) // In GetResources, an empty string means the same as a missing one.
}

func (rpcCBOR) encode(answer any) ([]byte, error) { return cbor.Marshal(answer) }

func (rpcCBOR) encodeError(_ *api, name, message string) []byte {
	b, _ := cbor.Marshal(struct { // Strings always encode.
		Type    string `json:"__type"`
		Message string `json:"Message,omitempty"`
	}{"com.amazonaws.resourcegroupstaggingapi#" + name, strings.ToValidUTF8(message, "\uFFFD")})
	return b
}
