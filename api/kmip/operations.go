package kmip

import (
	"github.com/lockstep-kms/lockstep/api/kmip/ttlv"
	"github.com/lockstep-kms/lockstep/kms"
)

// operation is a row of the table of KMIP's operations.
type operation struct {
	code  int64
	op    *kms.Operation
	serve func(r *request, payload fields) ([]ttlv.Item, error)
}

const (
	codeDiscoverVersions = 0x1E // the first operation of KMIP 1.1
	codeEncrypt          = 0x1F // the first of 1.2
)

func operations() []operation {
	return []operation{
		{0x01, kms.OpCreateObject, create},
		{0x03, kms.OpRegisterObject, register},
		{0x04, kms.OpRekeyObject, rekey},
		{0x08, kms.OpLocateObjects, locate},
		{0x0A, kms.OpGetObject, get},
		{0x0B, kms.OpGetObjectAttributes, getAttributes},
		{0x0C, kms.OpGetObjectAttributes, getAttributeList},
		{0x0D, kms.OpSetObjectAttribute, addAttribute},
		{0x0E, kms.OpSetObjectAttribute, modifyAttribute},
		{0x12, kms.OpActivateObject, changeState},
		{0x13, kms.OpRevokeObject, revoke},
		{0x14, kms.OpDestroyObject, changeState},
		{0x18, kms.OpQueryKMIP, query},
		{codeDiscoverVersions, kms.OpQueryKMIP, discoverVersions},
		{codeEncrypt, kms.OpEncryptWithObject, encrypt},
		{0x20, kms.OpDecryptWithObject, decrypt},
	}
}

func operationOf(code int64) operation {
	for _, o := range operations() {
		if o.code == code {
			return o
		}
	}
	return operation{code, kms.OpQueryKMIP, func(r *request, _ fields) ([]ttlv.Item, error) {
		r.refuse(operationNotSupported, "The operation %#x is not supported.", code)
		_, err := call[kms.Empty](r, nil)
		return nil, err
	}}
}

// These are the query functions that have an answer.
const (
	queryOperations = 1
	queryObjects    = 2
	queryServer     = 3
)

func query(r *request, p fields) (answer []ttlv.Item, err error) {
	asked := map[int64]bool{}
	for function := range p.each(ttlv.QueryFunction, ttlv.Enumeration) {
		asked[function.Number] = true
	}
	for _, o := range operations() {
		known := o.code < codeDiscoverVersions || o.code < codeEncrypt && r.minor == 1 || r.minor >= 2
		answer = append(answer, ttlv.Operation.Enum(uint32(o.code)).If(asked[queryOperations] && known))
	}
	_, err = call[kms.Empty](r, &kms.Empty{})
	return append(answer,
		ttlv.ObjectType.Enum(uint32(kms.SymmetricKeyObject)).If(asked[queryObjects]),
		ttlv.ObjectType.Enum(uint32(kms.SecretDataObject)).If(asked[queryObjects]),
		ttlv.ObjectType.Enum(uint32(kms.OpaqueObject)).If(asked[queryObjects]),
		ttlv.VendorIdentification.Text("Lockstep").If(asked[queryServer]),
		ttlv.ServerInformation.Of().If(asked[queryServer])), err
}

func discoverVersions(r *request, p fields) (answer []ttlv.Item, err error) {
	offered := map[[2]int64]bool{}
	for v := range p.each(ttlv.ProtocolVersion, ttlv.Structure) {
		offered[[2]int64{v.Find(ttlv.ProtocolVersionMajor).Number, v.Find(ttlv.ProtocolVersionMinor).Number}] = true
	}
	for minor := newestMinor; minor >= 0; minor-- {
		answer = append(answer, version(minor).If(len(offered) == 0 || offered[[2]int64{1, int64(minor)}]))
	}
	_, err = call[kms.Empty](r, &kms.Empty{})
	return answer, err
}
