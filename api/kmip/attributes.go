package kmip

import (
	"cmp"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/api/kmip/ttlv"
	"github.com/lockstep-kms/lockstep/kms"
)

// These are the attributes that several parts of the door refer to.
const (
	attributeID           = "Unique Identifier"
	attributeType         = "Object Type"
	attributeState        = "State"
	attributeName         = "Name"
	attributeAlgorithm    = "Cryptographic Algorithm"
	attributeLength       = "Cryptographic Length"
	attributeMask         = "Cryptographic Usage Mask"
	attributeActivation   = "Activation Date"
	attributeDeactivation = "Deactivation Date"
	attributeApplication  = "Application Specific Information"
)

// These are the values of Name Type.
const (
	nameText = 1
	nameURI  = 2
)

// rule describes an attribute that clients may set.
type rule struct {
	kind    ttlv.Type
	repeats bool // An object may have several.
	fixed   bool // It is set only when an object is made.
	whole   bool // It is a structure that Locate can compare as a whole.
	since   int  // the minor version that added it
}

// rules lacks the attributes that a server must enforce and this one does not, such as Sensitive and Usage Limits.
var rules = map[string]rule{
	attributeName:              {kind: ttlv.Structure, whole: true},
	attributeAlgorithm:         {kind: ttlv.Enumeration, fixed: true},
	attributeLength:            {kind: ttlv.Integer, fixed: true},
	attributeMask:              {kind: ttlv.Integer},
	attributeActivation:        {kind: ttlv.DateTime},
	attributeDeactivation:      {kind: ttlv.DateTime},
	attributeApplication:       {kind: ttlv.Structure, repeats: true, whole: true},
	"Cryptographic Parameters": {kind: ttlv.Structure, repeats: true},
	"Operation Policy Name":    {kind: ttlv.TextString},
	"Object Group":             {kind: ttlv.TextString, repeats: true},
	"Contact Information":      {kind: ttlv.TextString},
	"Process Start Date":       {kind: ttlv.DateTime},
	"Protect Stop Date":        {kind: ttlv.DateTime},
	"Alternative Name":         {kind: ttlv.Structure, repeats: true, whole: true, since: 2},
	"Original Creation Date":   {kind: ttlv.DateTime, fixed: true, since: 2},
	"Description":              {kind: ttlv.TextString, since: 4},
	"Comment":                  {kind: ttlv.TextString, since: 4},
}

// ruleOf returns the zero rule for an attribute that clients may not set.
func ruleOf(name string) rule {
	if strings.HasPrefix(name, "x-") {
		return rule{kind: anyType, repeats: true}
	}
	return rules[name]
}

// attribute is one instance of an attribute.
type attribute struct {
	name  string
	index int
	value ttlv.Item
}

func (a attribute) item() ttlv.Item {
	return ttlv.Attribute.Of(ttlv.AttributeName.Text(a.name), ttlv.AttributeIndex.Int(a.index).If(a.index > 0), a.value)
}

func (r *request) readAttribute(item ttlv.Item) attribute {
	f := r.open(item)
	return attribute{name: string(f.need(ttlv.AttributeName, ttlv.TextString).Bytes),
		index: int(f.take(ttlv.AttributeIndex, ttlv.Integer).Number), value: f.need(ttlv.AttributeValue, anyType)}
}

func (f fields) readAttributes(into *kms.ObjectAttributes) {
	for item := range f.each(ttlv.Attribute, ttlv.Structure) {
		a := f.r.readAttribute(item)
		name := a.value.Find(ttlv.NameValue)
		if a.name == attributeName && name.Type == ttlv.TextString && len(name.Bytes) == 0 {
			continue // Percona's library sends an empty name for a key that is to have none.
		}
		f.r.set(into, a)
	}
}

// template takes the attributes of a new object.
func (f fields) template() (a kms.ObjectAttributes) {
	f.r.open(f.take(ttlv.TemplateAttribute, ttlv.Structure)).readAttributes(&a)
	return a
}

const oneValue = "The attribute %.64q needs exactly one value."

// setOnce refuses an empty value, which would turn a filter off.
func setOnce[T comparable](r *request, name string, field *T, value T) {
	var unset T
	if value == unset || *field != unset && *field != value {
		r.refuse(invalidField, oneValue, name)
	}
	*field = value
}

// millis converts a date. The result is 0 only if the date is absent.
func millis(date ttlv.Item) int64 {
	const year10000 = 253402300800
	if !date.Present() {
		return 0
	}
	return max(1, min(max(date.Number, 0), year10000)*1000)
}

// set adds an attribute that a client has sent.
func (r *request) set(to *kms.ObjectAttributes, a attribute) {
	switch its := ruleOf(a.name); {
	case its == rule{}:
		r.refuse(invalidField, "The attribute %.64q is not supported for this operation.", a.name)
	case its.kind != anyType && a.value.Type != its.kind:
		r.refuse(invalidField, "The attribute %.64q has the wrong type.", a.name)
	case a.name == attributeName:
		name := r.open(a.value)
		setOnce(r, a.name, &to.Name, string(name.need(ttlv.NameValue, ttlv.TextString).Bytes))
		to.NameIsURI = name.take(ttlv.NameType, ttlv.Enumeration).Number == nameURI
	case a.name == attributeMask:
		to.UsageMask = cmp.Or(to.UsageMask, new(uint32))
		*to.UsageMask |= uint32(a.value.Number)
	case a.name == attributeActivation:
		setOnce(r, a.name, &to.Activation, millis(a.value))
	case a.name == attributeDeactivation:
		setOnce(r, a.name, &to.Deactivation, millis(a.value))
	default:
		a.value.Tag = ttlv.AttributeValue
		other := kms.ObjectAttribute{Name: a.name, Value: a.value.Encode()}
		if slices.ContainsFunc(to.Others, other.Equal) {
			return
		}
		if !its.repeats && stored(to, a.name).Present() {
			r.refuse(invalidField, oneValue, a.name)
		}
		to.Others = append(to.Others, other)
	}
}

// stored returns the first value of an attribute that has no field of its own.
func stored(a *kms.ObjectAttributes, name string) ttlv.Item {
	for _, other := range a.Others {
		if other.Name == name {
			return valueOf(other)
		}
	}
	return ttlv.Item{}
}

func valueOf(a kms.ObjectAttribute) ttlv.Item {
	items, _ := ttlv.Decode(a.Value) // The door has encoded the value itself.
	return ttlv.Attribute.Of(items...).Find(ttlv.AttributeValue)
}

func (r *request) checkChangeable(name string) {
	if ruleOf(name).fixed || name == attributeState || name == attributeID || name == attributeType {
		r.refuse(permissionDenied, "The attribute %q cannot be changed.", name)
	}
}

func addAttribute(r *request, p fields) ([]ttlv.Item, error) { return setAttribute(r, p, false) }

func modifyAttribute(r *request, p fields) ([]ttlv.Item, error) { return setAttribute(r, p, true) }

func setAttribute(r *request, p fields, modify bool) ([]ttlv.Item, error) {
	a := r.readAttribute(p.need(ttlv.Attribute, ttlv.Structure))
	q := &kms.SetObjectAttributeRequest{ObjectID: p.id(), Modify: modify, Index: a.index,
		Repeats: ruleOf(a.name).repeats}
	r.checkChangeable(a.name)
	r.set(&q.Attribute, a)
	answer, err := call[kms.SetObjectAttributeAnswer](r, q)
	if err != nil {
		return nil, err
	}
	r.placeholder = q.ObjectID
	a.index = answer.Index
	return []ttlv.Item{ttlv.UniqueIdentifier.Text(q.ObjectID), a.item()}, nil
}
