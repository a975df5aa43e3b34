package kmip

import (
	"bytes"
	"encoding/hex"
	"testing"

	"github.com/lockstep-kms/lockstep/api/kmip/ttlv"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

const opEncrypt, opDecrypt = 0x1F, 0x20

var (
	cbc = ttlv.CryptographicParameters.Of(ttlv.BlockCipherMode.Enum(1), ttlv.CryptographicAlgorithm.Enum(3))
	gcm = ttlv.CryptographicParameters.Of(ttlv.BlockCipherMode.Enum(9))

	padded = with(cbc, cbc.Tag, ttlv.PaddingMethod.Enum(3))
	active = attr("Activation Date", value.Date(1000))
	data   = ttlv.Data.Bytes(material)
	zeroIV = ttlv.IVCounterNonce.Bytes(make([]byte, 16))
)

func fromHex(tag ttlv.Tag, digits string) ttlv.Item {
	b, _ := hex.DecodeString(digits)
	return tag.Bytes(b)
}

func TestCBC(t *testing.T) {
	n, c := start(t)
	// NIST SP 800-38A, F.2.1
	id := c.id(registerKey(fromHex(0, "2b7e151628aed2a6abf7158809cf4f3c").Bytes, active))
	iv := fromHex(ttlv.IVCounterNonce, "000102030405060708090a0b0c0d0e0f")
	plain := fromHex(ttlv.Data, "6bc1bee22e409f96e93d7e117393172a")
	sealed := fromHex(ttlv.Data, "7649abac8119b246cee98e9b12e9197d")
	c.want(op(opEncrypt, id, cbc, plain, iv), id, sealed)
	c.want(op(opDecrypt, id, cbc, sealed, iv), id, plain)
	if n.As(n.Root).Objects(t)[0].LastFetchedAt == nil {
		t.Error("the key looks unused")
	}
	for _, bad := range [][]byte{nil, {1}, sealed.Bytes} {
		c.fails(cryptographicFailure, op(opDecrypt, id, padded, ttlv.Data.Bytes(bad), iv))
	}
	for _, end := range []string{"\x01\x00", "\x01\x02"} {
		bad := c.must(op(opEncrypt, id, cbc, ttlv.Data.Bytes([]byte("fourteen bytes"+end)), iv)).Find(ttlv.Data)
		c.fails(cryptographicFailure, op(opDecrypt, id, padded, bad, iv))
	}
	c.fails(invalidField, op(opDecrypt, id, cbc, sealed))
	c.fails(invalidField, op(opEncrypt, id, cbc, ttlv.Data.Bytes([]byte{1})))
	c.fails(invalidField, op(opEncrypt, id, cbc, plain, ttlv.AdditionalData.Bytes(material)))
	c.fails(invalidField, op(opEncrypt, id, cbc, ttlv.Data.Bytes(make([]byte, 33<<10))))
	c.fails(featureNotSupported, op(opEncrypt, id, cbc.Tag.Of(ttlv.BlockCipherMode.Enum(2)), plain))

	edb := with(padded, cbc.Tag, ttlv.Item{Tag: ttlv.RandomIV, Type: ttlv.Boolean, Number: 1})
	for _, size := range []int{0, 15, 32} {
		plain, last := ttlv.Data.Bytes(material[:size]), iv
		got := c.in(2).must(op(opEncrypt, id, edb, plain))
		if iv = got.Find(ttlv.IVCounterNonce); bytes.Equal(iv.Bytes, last.Bytes) {
			t.Error("an IV was used twice")
		}
		c.want(op(opDecrypt, id, edb, got.Find(ttlv.Data), iv), id, plain)
	}
}

func TestGCM(t *testing.T) {
	_, c := start(t)
	// Test case 14 of the GCM specification
	const ciphertext, mac = "cea7403d4d606b6e074ec5d3baf39d18", "d0d1c8a799996bf0265b98b5d48ab919"
	id := c.id(registerKey(make([]byte, 32), active))
	iv, plain := ttlv.IVCounterNonce.Bytes(make([]byte, 12)), ttlv.Data.Bytes(make([]byte, 16))
	sealed, tag := fromHex(ttlv.Data, ciphertext), fromHex(ttlv.AuthenticationTag, mac)
	c.want(op(opEncrypt, id, with(gcm, gcm.Tag, ttlv.IVLength.Int(12)), plain, iv), id, sealed, tag)
	c.want(op(opDecrypt, id, gcm, sealed, iv, tag), id, plain)
	c.fails(cryptographicFailure, op(opDecrypt, id, gcm, sealed, iv))
	c.fails(invalidField, op(opEncrypt, id, with(gcm, gcm.Tag, ttlv.TagLength.Int(4)), plain))

	aad := ttlv.AdditionalData.Bytes(material)
	got := c.must(op(opEncrypt, id, with(gcm, gcm.Tag, ttlv.IVLength.Int(128)), plain, aad)).Items
	c.fails(cryptographicFailure, op(opDecrypt, append(got, gcm)...))
	c.want(op(opDecrypt, append(got, gcm, aad)...), id, plain)

	c.in(2).want(op(opEncrypt, id, gcm, plain, iv), id, fromHex(ttlv.Data, ciphertext+mac))
	c.want(op(opDecrypt, id, gcm, fromHex(ttlv.Data, ciphertext+mac), iv), id, plain)
}

// MongoDB Enterprise sends only the id and the data.
func TestCipherWithoutParameters(t *testing.T) {
	_, c := start(t)
	own := attr("Cryptographic Parameters", value.Of(ttlv.BlockCipherMode.Enum(9), ttlv.HashingAlgorithm.Enum(6)))
	for _, k := range [][2]ttlv.Item{{createKey(active), padded}, {createKey(active, own), gcm}} {
		id := c.in(2).id(k[0])
		got := c.must(op(opEncrypt, id, data)).Items
		c.want(op(opDecrypt, got...), id, data)
		c.want(op(opDecrypt, append(got, k[1])...), id, data)
	}
	c.fails(itemNotFound, op(opEncrypt, ttlv.UniqueIdentifier.Text("1"), data))
}

func (c *client) wantUses(id ttlv.Item, encrypting, decrypting reason) {
	c.t.Helper()
	c.wantReasons(c.batch(op(opEncrypt, id, cbc, data, zeroIV)), encrypting)
	c.wantReasons(c.batch(op(opDecrypt, id, cbc, data, zeroIV)), decrypting)
}

func TestWhichKeysEncrypt(t *testing.T) {
	n, c := start(t)
	c.wantUses(c.id(createKey()), permissionDenied, permissionDenied)
	c.wantUses(c.id(registerPassword(material, active)), permissionDenied, permissionDenied)
	c.wantUses(c.id(createKey(active, attr("Protect Stop Date", value.Date(1000)))), permissionDenied, success)
	c.wantUses(c.id(createKey(active, attr("Process Start Date", value.Date(2*servicetest.Epoch)))), success,
		permissionDenied)
	id := c.id(createKey(active))
	c.must(op(opModify, id, mask(4)))
	c.wantUses(id, success, permissionDenied)
	c.must(op(opModify, id, mask(8)))
	c.wantUses(id, permissionDenied, success)

	o := n.Must(t, n.Root, kms.OpGenerateObject, &kms.GenerateObjectRequest{Scope: "prod", Name: "a"})
	id = c.id(op(opLocate, named("a"), aes, bits(256), mask(12)))
	c.wantKey(id, c.fetch(id))
	c.wantUses(id, success, success)
	for i, compromised := range []bool{false, true} {
		n.Must(t, n.Root, kms.OpDeactivateObject,
			&kms.DeactivateObjectRequest{ObjectID: o.(*kms.ObjectEntry).ID, Compromised: compromised})
		c.wantAttribute(id, state(uint32(3+i)))
		c.wantUses(id, permissionDenied, success)
	}
}

func TestBytesAreStoredAsGiven(t *testing.T) {
	_, c := start(t)
	key := func(format, algorithm uint32, b []byte) ttlv.Item {
		return ttlv.SymmetricKey.Of(ttlv.KeyBlock.Of(ttlv.KeyFormatType.Enum(format),
			ttlv.KeyValue.Of(ttlv.KeyMaterial.Bytes(b)), ttlv.CryptographicAlgorithm.Enum(algorithm),
			ttlv.CryptographicLength.Int(256)))
	}
	rook, hmac := key(2, 3, bytes.Repeat(material, 4)), key(1, 9, material)
	barbican := ttlv.OpaqueObject.Of(ttlv.OpaqueDataType.Enum(1<<31), ttlv.OpaqueDataValue.Bytes(material))
	for kind, objects := range map[uint32][]ttlv.Item{2: {rook, hmac, key(1, 3, material[:16])}, 8: {barbican}} {
		for _, object := range objects {
			kind := ttlv.ObjectType.Enum(kind)
			id := c.id(op(opRegister, kind, ttlv.TemplateAttribute.Of(active, named("Opaque Object")), object))
			c.want(op(opGet, id), kind, id, object)
			c.wantUses(id, permissionDenied, permissionDenied)
			c.fails(permissionDenied, op(opRekey, id))
		}
	}
}

func TestImportedIDs(t *testing.T) {
	n, c := start(t)
	other := n.connect(n.enroll("other", "test"))
	id, one := ttlv.UniqueIdentifier.Text("1"), text("Unique Identifier", "1")
	c.want(registerKey(material, one, named("a")), id)
	if got := n.As(n.Root).Objects(t)[0]; got.ImportedID != "1" || got.ID != "77411e07-06b1-8d4f-b0ff-6146eb61c4e4" {
		t.Errorf("%+v", got)
	}
	other.fails(itemNotFound, op(opGet, id))
	other.want(registerKey(material[:16], one), id)
	c.fails(invalidField, registerKey(material[:24], one))
	c.wantKey(id, material)
	other.wantKey(id, material[:16])
	c.want(op(opLocate, one, named("a")), id)
	c.wantAttribute(id, one)
	page := n.Must(t, n.Root, kms.OpLookupEvents, &kms.LookupEventsRequest{Resource: "prod/1"})
	if events := page.(*kms.LookupEventsAnswer).Events; len(events) < 3 {
		t.Errorf("the audit trail has %s", events)
	}

	next := c.id(op(opRekey, id))
	c.wantAttribute(next, attr("Link", value.Of(ttlv.LinkType.Enum(0x107), ttlv.LinkedObjectIdentifier.Text("1"))))
	hiding := registerKey(material, text("Unique Identifier", string(next.Bytes)))
	c.fails(invalidField, hiding)
	other.want(hiding, next)
	c.want(op(opDestroy, id), id)
	c.fails(invalidField, registerKey(material[:24], one))
}
