package objects

import (
	"cmp"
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
		return kms.Errorf(kms.CodeValidation, "An object has at most %d attributes, with %d bytes in all.",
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

func errNoInstance() error {
	return kms.Errorf(kms.CodeValidation, "The object has no such attribute to modify: add it.")
}

func errHasInstance() error {
	return kms.Errorf(kms.CodeAlreadyExists, "The object has this attribute, and can have it only once: modify it.")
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
