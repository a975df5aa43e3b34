package policy

// Context provides the condition keys of one request.
//
// name is in lower case, because condition keys are case-insensitive. Some condition keys end in a tag name or an
// encryption context key. These are looked up in two parts, name and sub. "aws:PrincipalTag/Team" becomes
// ("aws:principaltag", "Team"), and aws:ResourceTag and aws:RequestTag work the same way. "kms:EncryptionContext:App"
// becomes ("kms:encryptioncontext", "App"). All other keys, including those of identity providers, have an empty sub.
//
// sub is spelled as in the policy. An implementation must compare it case-insensitively, as AWS does for the tag keys
// and encryption context keys within a condition key.
//
// Lookup may be called more than once for a key. It should not allocate, so that evaluation does not allocate either. A
// policy can cause thousands of calls, so the time of a call must not grow with the size of the request or the
// resource.
type Context interface {
	Lookup(name, sub string) (Values, bool)
}

// Values holds the values of one condition key. The zero value is a single empty string.
//
// Numbers are decimal ("30", "0.5"), booleans are "true" or "false", times are RFC 3339 in UTC or epoch seconds,
// addresses have no zone, and binary values are standard base64.
type Values struct {
	one   string
	many  []string
	multi bool
}

// One returns the value of a single-valued key. It does not allocate.
func One(value string) Values { return Values{one: value} }

// Many returns the values of a multivalued key. It retains the slice. Evaluation treats a key without values as absent,
// because AWS considers both to be null.
func Many(values []string) Values { return Values{many: values, multi: true} }

// Len returns the number of values.
func (v Values) Len() int {
	if v.multi {
		return len(v.many)
	}
	return 1
}

// At returns value i, counted from 0.
func (v Values) At(i int) string {
	if v.multi {
		return v.many[i]
	}
	return v.one
}
