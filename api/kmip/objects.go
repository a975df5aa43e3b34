package kmip

import (
	"cmp"
	"time"

	"github.com/lockstep-kms/lockstep/api/kmip/ttlv"
	"github.com/lockstep-kms/lockstep/kms"
)

// These are values of KMIP's enumerations.
const (
	algorithmAES  = 3
	formatRaw     = 1
	formatOpaque  = 2
	uncompressed  = 1
	keyCompromise = 2
	caCompromise  = 3
)

// change makes a call whose response is the id of an object, which the rest of the batch then means.
func change(r *request, q any) ([]ttlv.Item, error) {
	a, err := call[kms.ObjectIDAnswer](r, q)
	if err != nil {
		return nil, err
	}
	r.placeholder = a.ObjectID
	return []ttlv.Item{ttlv.UniqueIdentifier.Text(a.ObjectID)}, nil
}

// aesBytes returns the size that the attributes give a symmetric key.
func (r *request) aesBytes(a *kms.ObjectAttributes) int {
	bits := stored(a, attributeLength).Number
	if stored(a, attributeAlgorithm).Number != algorithmAES || bits <= 0 || bits%8 != 0 {
		r.refuse(invalidField, "A symmetric key needs the algorithm AES and a length of 128, 192 or 256.")
	}
	return int(bits / 8)
}

func create(r *request, p fields) ([]ttlv.Item, error) {
	kind := p.need(ttlv.ObjectType, ttlv.Enumeration)
	if kms.ObjectType(kind.Number) != kms.SymmetricKeyObject {
		r.refuse(invalidField, "Only a symmetric key can be created.")
	}
	a := p.template()
	id, err := change(r, &kms.CreateObjectRequest{Bytes: r.aesBytes(&a), Attributes: a})
	return append([]ttlv.Item{kind}, id...), err
}

func register(r *request, p fields) ([]ttlv.Item, error) {
	q := &kms.RegisterObjectRequest{Type: kms.ObjectType(p.need(ttlv.ObjectType, ttlv.Enumeration).Number)}
	template := r.open(p.take(ttlv.TemplateAttribute, ttlv.Structure))
	q.ImportedID = template.importedID()
	template.readAttributes(&q.Attributes)
	switch q.Type {
	case kms.SymmetricKeyObject:
		r.readKeyBlock(q, p.enter(ttlv.SymmetricKey))
		if !stored(&q.Attributes, attributeAlgorithm).Present() || !stored(&q.Attributes, attributeLength).Present() {
			r.refuse(invalidField, "A symmetric key needs an algorithm and a length.")
		}
	case kms.SecretDataObject:
		object := p.enter(ttlv.SecretData)
		q.SecretType = uint32(object.need(ttlv.SecretDataType, ttlv.Enumeration).Number)
		r.readKeyBlock(q, object)
	case kms.OpaqueObject:
		object := p.enter(ttlv.OpaqueObject)
		q.Format = formatOpaque
		q.SecretType = uint32(object.need(ttlv.OpaqueDataType, ttlv.Enumeration).Number)
		q.Value = object.need(ttlv.OpaqueDataValue, ttlv.ByteString).Bytes
	default:
		r.refuse(invalidField, "Only a symmetric key, secret data or an opaque object can be registered.")
	}
	return change(r, q)
}

// importedID takes the id that an object from another server is to keep.
func (f fields) importedID() (id string) {
	for n, item := range f.items {
		if item.Tag == ttlv.Attribute && string(item.Find(ttlv.AttributeName).Bytes) == attributeID &&
			item.Find(ttlv.AttributeValue).Type == ttlv.TextString {
			f.items[n] = ttlv.Item{}
			setOnce(f.r, attributeID, &id, string(f.r.readAttribute(item).value.Bytes))
		}
	}
	return id
}

func hasFormat(format uint32) bool { return format == formatRaw || format == formatOpaque }

const formats = "Only the formats Raw and Opaque are supported."

func (r *request) readKeyBlock(q *kms.RegisterObjectRequest, object fields) {
	block := object.enter(ttlv.KeyBlock)
	if q.Format = uint32(block.need(ttlv.KeyFormatType, ttlv.Enumeration).Number); !hasFormat(q.Format) {
		r.refuse(formatNotSupported, formats)
	}
	// This field is meant for elliptic curves, but Percona's library sent it with every AES key until March 2025.
	if block.take(ttlv.KeyCompressionType, ttlv.Enumeration).Number > uncompressed {
		r.refuse(featureNotSupported, "Key compression is not supported.")
	}
	value := block.enter(ttlv.KeyValue)
	q.Value = value.need(ttlv.KeyMaterial, ttlv.ByteString).Bytes
	value.readAttributes(&q.Attributes)
	if item := block.take(ttlv.CryptographicAlgorithm, ttlv.Enumeration); item.Present() {
		r.set(&q.Attributes, attribute{name: attributeAlgorithm, value: item})
	}
	if item := block.take(ttlv.CryptographicLength, ttlv.Integer); item.Present() {
		r.set(&q.Attributes, attribute{name: attributeLength, value: item})
	}
}

func rekey(r *request, p fields) ([]ttlv.Item, error) {
	q := &kms.RekeyObjectRequest{ObjectID: p.id(), Attributes: p.template()}
	if offset := p.take(ttlv.Offset, ttlv.Interval); offset.Present() {
		q.Offset = new(time.Duration(offset.Number) * time.Second)
	}
	for _, a := range q.Attributes.Others {
		r.checkChangeable(a.Name)
	}
	return change(r, q)
}

func get(r *request, p fields) ([]ttlv.Item, error) {
	format := uint32(p.take(ttlv.KeyFormatType, ttlv.Enumeration).Number)
	o, err := call[kms.Object](r, &kms.ObjectRequest{ObjectID: p.id()})
	if err != nil {
		return nil, err
	}
	r.secrets = append(r.secrets, o.Value)
	r.placeholder = o.KMIPID()
	if format = cmp.Or(format, o.Format); !hasFormat(format) {
		return nil, formatNotSupported.errorf(formats)
	}
	algorithm, length := stored(&o.Attributes, attributeAlgorithm), stored(&o.Attributes, attributeLength)
	algorithm.Tag = ttlv.CryptographicAlgorithm
	length.Tag = ttlv.CryptographicLength
	// Key Value holds nothing but the material, because some clients fail on an attribute there.
	block := ttlv.KeyBlock.Of(ttlv.KeyFormatType.Enum(format), ttlv.KeyValue.Of(ttlv.KeyMaterial.Bytes(o.Value)),
		algorithm, length)
	object := ttlv.SymmetricKey.Of(block)
	switch o.Type {
	case kms.OpaqueObject:
		object = ttlv.OpaqueObject.Of(ttlv.OpaqueDataType.Enum(o.SecretType), ttlv.OpaqueDataValue.Bytes(o.Value))
	case kms.SecretDataObject:
		object = ttlv.SecretData.Of(ttlv.SecretDataType.Enum(o.SecretType), block)
	}
	return []ttlv.Item{ttlv.ObjectType.Enum(uint32(o.Type)), ttlv.UniqueIdentifier.Text(o.KMIPID()), object}, nil
}

func changeState(r *request, p fields) ([]ttlv.Item, error) {
	return change(r, &kms.ObjectRequest{ObjectID: p.id()})
}

func revoke(r *request, p fields) ([]ttlv.Item, error) {
	why := p.enter(ttlv.RevocationReason)
	code := uint32(why.need(ttlv.RevocationReasonCode, ttlv.Enumeration).Number)
	return change(r, &kms.RevokeObjectRequest{ObjectID: p.id(), Reason: code,
		Compromised: code == keyCompromise || code == caCompromise,
		Message:     string(why.take(ttlv.RevocationMessage, ttlv.TextString).Bytes),
		Occurred:    millis(p.take(ttlv.CompromiseOccurrenceDate, ttlv.DateTime))})
}
