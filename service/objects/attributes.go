package objects

import (
	"cmp"
	"encoding/binary"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/paging"
	"github.com/lockstep-kms/lockstep/service/validate"
)

// These limits apply to the attributes of one object that are only stored.
const (
	maxAttributes     = 64
	maxAttributeBytes = 8 << 10
)

// CheckAttributes returns an error if an object cannot have these attributes.
func CheckAttributes(a *kms.ObjectAttributes) error {
	size := 0
	for _, one := range a.Others {
		size += len(one.Name) + len(one.Value)
	}
	if len(a.Others) > maxAttributes || size > maxAttributeBytes {
		return kms.Errorf(kms.CodeValidation, "An object can have at most %d attributes, with %d bytes in total.",
			maxAttributes, maxAttributeBytes)
	}
	if a.Name == "" {
		return nil
	}
	return validate.Named("ObjectName").CheckText("name", a.Name)
}

// noteAttributes leaves the values of other attributes out of the audit record, because they may hold anything.
func noteAttributes(r *gate.Request, a *kms.ObjectAttributes) {
	r.Note("name", a.Name)
	r.Note("attributes", strings.Join(paging.Each(a.Others, func(a kms.ObjectAttribute) string { return a.Name }), ","))
}

// overwrite copies the attributes that are set in given, apart from Others, and reports whether a had any of them.
func overwrite(a, given *kms.ObjectAttributes) (had bool) {
	had = given.Name != "" && a.Name != "" || given.UsageMask != nil && a.UsageMask != nil ||
		given.Activation != 0 && a.Activation != 0 || given.Deactivation != 0 && a.Deactivation != 0
	if given.Name != "" {
		a.Name = given.Name
		a.NameIsURI = given.NameIsURI
	}
	a.UsageMask = cmp.Or(given.UsageMask, a.UsageMask)
	a.Activation = cmp.Or(given.Activation, a.Activation)
	a.Deactivation = cmp.Or(given.Deactivation, a.Deactivation)
	return had
}

func instancesOf(all []kms.ObjectAttribute, name string) (found []*kms.ObjectAttribute) {
	for i := range all {
		if all[i].Name == name {
			found = append(found, &all[i])
		}
	}
	return found
}

// aesAttributes returns the algorithm and length of an AES key, in KMIP's encoding.
func aesAttributes(bytes int) []kms.ObjectAttribute {
	const integer, enumeration, aes = 2, 5, 3
	encode := func(kind byte, n int) []byte {
		return binary.BigEndian.AppendUint64([]byte{0x42, 0x00, 0x0B, kind, 0, 0, 0, 4}, uint64(n)<<32)
	}
	return []kms.ObjectAttribute{{Name: "Cryptographic Algorithm", Value: encode(enumeration, aes)},
		{Name: "Cryptographic Length", Value: encode(integer, 8*bytes)}}
}

// isAES reports whether an object is an AES key of the length that it states. Register does not check that.
func isAES(o *kms.Object) bool {
	for _, want := range aesAttributes(len(o.Value)) {
		if has := instancesOf(o.Attributes.Others, want.Name); len(has) > 0 && !has[0].Equal(want) {
			return false
		}
	}
	return o.Type == kms.SymmetricKeyObject && checkKeySize(len(o.Value)) == nil
}

// dateOf returns a date attribute in Unix seconds.
func dateOf(o *kms.Object, name string) (_ int64, ok bool) {
	has := instancesOf(o.Attributes.Others, name)
	if len(has) == 0 || len(has[0].Value) != 16 {
		return 0, false
	}
	return int64(binary.BigEndian.Uint64(has[0].Value[8:])), true
}

func errNoInstance() error {
	return kms.Errorf(kms.CodeValidation,
		"The attribute cannot be modified, because the object does not have it. Add the attribute instead.")
}

func errHasInstance() error {
	return kms.Errorf(kms.CodeAlreadyExists,
		"The object already has this attribute, which can occur only once. Modify the attribute instead.")
}

func setAttribute(r *gate.Request, q *kms.SetObjectAttributeRequest) (*gate.Change, error) {
	noteAttributes(r, &q.Attribute)
	return edit(r, q.ObjectID, "object.updated", func(c *gate.Change, o *kms.Object) (err error) {
		answer := &kms.SetObjectAttributeAnswer{}
		c.Answer = answer
		before := catalog.ObjectSize(o)
		if len(q.Attribute.Others) > 0 {
			answer.Index, err = setOther(&o.Attributes, q)
		} else {
			err = setField(o, q)
		}
		if err != nil {
			return err
		}
		return checkRoom(r, catalog.ObjectSize(o)-before)
	})
}

func setField(o *kms.Object, q *kms.SetObjectAttributeRequest) error {
	switch had := overwrite(&o.Attributes, &q.Attribute); {
	case q.Attribute.Activation != 0 && o.State > kms.ObjectPreActive,
		q.Attribute.Deactivation != 0 && o.State > kms.ObjectActive:
		return errState(o, "that date can no longer be set")
	case q.Modify && (!had || q.Index != 0):
		return errNoInstance()
	case !q.Modify && had:
		return errHasInstance()
	}
	return nil
}

func setOther(a *kms.ObjectAttributes, q *kms.SetObjectAttributeRequest) (index int, err error) {
	given := q.Attribute.Others[0]
	instances := instancesOf(a.Others, given.Name)
	same := slices.IndexFunc(instances, func(one *kms.ObjectAttribute) bool { return one.Equal(given) })
	switch {
	case q.Modify && (q.Index < 0 || q.Index >= len(instances)):
		return 0, errNoInstance()
	case q.Modify:
		*instances[q.Index] = given
		return q.Index, nil
	case same >= 0: // A client that adds its attributes at every start must not fill the object.
		return same, nil
	case len(instances) > 0 && !q.Repeats:
		return 0, errHasInstance()
	}
	a.Others = append(a.Others, given)
	return len(instances), nil
}
