package kmip

import (
	"slices"

	"github.com/lockstep-kms/lockstep/api/kmip/ttlv"
	"github.com/lockstep-kms/lockstep/kms"
)

// These are values of KMIP's enumerations.
const (
	hashSHA256        = 6
	linkToReplacement = 0x106
	linkToReplaced    = 0x107
)

// attributesOf returns the attributes that an object has, and that a version of KMIP knows.
func attributesOf(o *kms.Object, digest []byte, minor int) (all []attribute) {
	const value = ttlv.AttributeValue
	counts := map[string]int{}
	add := func(name string, item ttlv.Item) {
		if item.Present() && ruleOf(name).since <= minor {
			all = append(all, attribute{name, counts[name], item})
			counts[name]++
		}
	}
	date := func(ms int64) ttlv.Item { return value.Date(ms).If(ms != 0) }
	link := func(kind uint32, id string) ttlv.Item {
		return value.Of(ttlv.LinkType.Enum(kind), ttlv.LinkedObjectIdentifier.Text(id)).If(id != "")
	}
	a, why := &o.Attributes, &o.Revocation
	add(attributeID, value.Text(o.KMIPID()))
	add(attributeType, value.Enum(uint32(o.Type)))
	add(attributeName, value.Of(ttlv.NameValue.Text(a.Name), ttlv.NameType.Enum(nameText).If(!a.NameIsURI),
		ttlv.NameType.Enum(nameURI).If(a.NameIsURI)).If(a.Name != ""))
	if a.UsageMask != nil {
		add(attributeMask, value.Int(int(*a.UsageMask)))
	}
	add(attributeState, value.Enum(uint32(o.State)))
	add("Digest", value.Of(ttlv.HashingAlgorithm.Enum(hashSHA256), ttlv.DigestValue.Bytes(digest),
		ttlv.KeyFormatType.Enum(o.Format).If(minor >= 1)))
	add("Initial Date", date(o.Created))
	add("Last Change Date", date(o.Changed))
	add(attributeActivation, date(a.Activation))
	add(attributeDeactivation, date(a.Deactivation))
	add("Compromise Date", date(why.At).If(o.State == kms.ObjectCompromised))
	add("Compromise Occurrence Date", date(why.Occurred))
	add("Revocation Reason", value.Of(ttlv.RevocationReasonCode.Enum(why.Reason),
		ttlv.RevocationMessage.Text(why.Message).If(why.Message != "")).If(why.At != 0))
	add("Link", link(linkToReplaced, o.Replaces))
	add("Link", link(linkToReplacement, o.ReplacedBy))
	for _, other := range a.Others {
		add(other.Name, valueOf(other))
	}
	return all
}

// describe returns the beginning of a response, and the attributes of the request's object.
func describe(r *request, p fields) ([]ttlv.Item, []attribute, error) {
	a, err := call[kms.ObjectAttributesAnswer](r, &kms.ObjectRequest{ObjectID: p.id()})
	if err != nil {
		return nil, nil, err
	}
	r.secrets = append(r.secrets, a.Digest)
	r.placeholder = a.Object.KMIPID()
	return []ttlv.Item{ttlv.UniqueIdentifier.Text(r.placeholder)}, attributesOf(a.Object, a.Digest, r.minor), nil
}

func namesOf(all []attribute) (names []string) {
	for _, a := range all {
		if a.index == 0 {
			names = append(names, a.name)
		}
	}
	return names
}

// getAttributes returns only what was asked for, because libkmip fails on an attribute that it does not know.
func getAttributes(r *request, p fields) ([]ttlv.Item, error) {
	var asked []string
	for name := range p.each(ttlv.AttributeName, ttlv.TextString) {
		asked = append(asked, string(name.Bytes))
	}
	answer, all, err := describe(r, p)
	if asked == nil {
		asked = namesOf(all)
	}
	for _, name := range asked {
		all = slices.DeleteFunc(all, func(a attribute) bool { // A name that is asked twice is answered once.
			if a.name == name {
				answer = append(answer, a.item())
			}
			return a.name == name
		})
	}
	return answer, err
}

func getAttributeList(r *request, p fields) ([]ttlv.Item, error) {
	answer, all, err := describe(r, p)
	for _, name := range namesOf(all) {
		answer = append(answer, ttlv.AttributeName.Text(name))
	}
	return answer, err
}
