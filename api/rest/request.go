package rest

import (
	"crypto/sha256"
	"net/http"
	"net/url"
	"reflect"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/lockstep-kms/lockstep/api/door"
	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/auth/sigv4"
	"github.com/lockstep-kms/lockstep/internal/phrase"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
)

const (
	maxWait           = door.MaxResponseTime
	maxIdempotencyKey = 255
)

// signedServices lists the service names that this door accepts in a SigV4 scope.
var signedServices = []string{"kms", "lockstep"}

// binding describes how to fill a route's request struct from an HTTP request. It is immutable after bind.
type binding struct {
	route       wire.Route
	path        []field
	keyIDFields []int // indexes of the fields that identify a key
	query       map[string]field
}

// field is a field of the request struct whose value comes from the path or the query.
type field struct {
	index int
	read  func(path string) string // extracts the value from the path; set only for path fields
}

func bind(rt wire.Route) *binding {
	b := &binding{route: rt, query: map[string]field{}}
	t := rt.Request
	for i := range t.NumField() {
		tag := t.Field(i).Tag
		if of := t.Field(i).Name; strings.HasSuffix(of, "KeyID") && of != "AccessKeyID" {
			b.keyIDFields = append(b.keyIDFields, i)
		}
		if read := door.Variable(rt.Path, tag.Get("path")); read != nil {
			b.path = append(b.path, field{i, read})
		}
		if name := tag.Get("query"); name != "" {
			b.query[name] = field{index: i}
		}
	}
	return b
}

// newCall returns a call for the route. It sets only the fields that are known before the request is decoded.
func (b *binding) newCall(d *door.Door, w http.ResponseWriter, q *http.Request) *gate.Call {
	source := d.Source(q)
	return &gate.Call{
		Operation: b.route.Operation,
		RequestID: door.RequestID(w),
		Source:    source,
		UserAgent: q.UserAgent(),
		Door:      "rest",
		TLS:       q.TLS != nil,
		Auth: auth.Request{Method: q.Method, Host: q.Host, RawPath: q.URL.EscapedPath(), RawQuery: q.URL.RawQuery, Header: q.Header,
			Source: source, TLS: q.TLS, Services: signedServices},
	}
}

// decodeCall turns an HTTP request into a call to the service. Every error that it returns is a client error.
func (b *binding) decodeCall(d *door.Door, w http.ResponseWriter, q *http.Request, body []byte) (*gate.Call, error) {
	request, err := b.decodeBody(body)
	if err != nil {
		return nil, err
	}
	c := b.newCall(d, w, q)
	c.Request = request
	if len(body) > 0 {
		c.Auth.BodySHA256 = func() [32]byte { return sha256.Sum256(body) }
	}
	if err := b.fillPath(c); err != nil {
		return nil, err
	}
	if q.URL.RawQuery != "" {
		if err := b.fillQuery(c, q.URL.RawQuery); err != nil {
			return nil, err
		}
	}
	b.lowercaseKeyIDs(request)
	if err := fillHeaders(c, q.Header); err != nil {
		return nil, err
	}
	if c.Region == "" {
		c.Region = sigv4.Region(q.Header) // Default to the region for which the request was signed.
	}
	if c.IdempotencyKey == "" && c.Operation.Mutates {
		c.IdempotencyKey = sigv4.InvocationID(q.Header)
	}
	return c, nil
}

func (b *binding) fillPath(c *gate.Call) error {
	if len(b.path) == 0 {
		return nil
	}
	v := reflect.ValueOf(c.Request).Elem()
	for _, f := range b.path {
		// Package door has already verified that the whole path decodes to valid UTF-8.
		s, err := url.PathUnescape(f.read(c.Auth.RawPath))
		if err != nil {
			return kms.Errorf(kms.CodeInvalidRequest, "The path is not percent-encoded correctly.")
		}
		v.Field(f.index).SetString(b.route.NamePrefix + s)
		if b.route.NamePrefix != "" && strings.HasPrefix(s, b.route.NamePrefix) {
			// The client may have included "alias/" in the path. Let the service also try the name without the prefix
			// added above.
			c.FallbackAlias = s
		}
	}
	return nil
}

// lowercaseKeyIDs converts the key ids in request to lower case, the form used in responses. AWS KMS refuses upper case
// ids, but this door accepts them, because some programming languages print UUIDs that way.
func (b *binding) lowercaseKeyIDs(request any) {
	if len(b.keyIDFields) == 0 {
		return
	}
	v := reflect.ValueOf(request).Elem()
	for _, i := range b.keyIDFields {
		f := v.Field(i)
		if key := f.String(); !strings.Contains(key, kms.AliasPrefix) {
			at := strings.LastIndexByte(key, '/') + 1 // start of the id, if key is an ARN
			if id := strings.ToLower(key[at:]); id != key[at:] {
				if _, err := kms.KeyIDBytes(id); err == nil {
					f.SetString(key[:at] + id)
				}
			}
		}
	}
}

// fillQuery parses the query parameters of the request type and the door's own options. Each parameter may appear only
// once.
func (b *binding) fillQuery(c *gate.Call, raw string) error {
	values, err := url.ParseQuery(raw)
	if err != nil {
		return kms.Errorf(kms.CodeInvalidRequest, "The query string is malformed.")
	}
	v := reflect.ValueOf(c.Request).Elem()
	for name, all := range values {
		if len(all) != 1 || !utf8.ValidString(all[0]) {
			return kms.Errorf(kms.CodeInvalidRequest, "The query parameter %q is given more than once or is not UTF-8.", kms.Printable(name))
		}
		value := all[0]
		if f, ok := b.query[name]; ok {
			err = setField(v.Field(f.index), name, value)
		} else {
			err = b.setOption(c, name, value)
		}
		if err != nil {
			return err
		}
	}
	if c.Timeout != 0 && c.Wait != gate.WaitAll {
		return kms.Errorf(kms.CodeInvalidRequest, "The query parameter \"timeout\" requires wait=all.")
	}
	return nil
}

// setField parses value into a field that is a string, a comma-separated list of strings, a boolean or a number.
func setField(v reflect.Value, name, value string) error {
	switch v.Kind() {
	case reflect.String:
		v.SetString(value)
		return nil
	case reflect.Bool:
		if value != "true" && value != "false" {
			return kms.Errorf(kms.CodeInvalidRequest, "The query parameter %q must be true or false.", name)
		}
		v.SetBool(value == "true")
		return nil
	case reflect.Slice:
		if value != "" {
			v.Set(reflect.ValueOf(strings.Split(value, ",")))
		}
		return nil
	}
	n, err := strconv.ParseInt(value, 10, 32)
	if err != nil {
		return kms.Errorf(kms.CodeInvalidRequest, "The query parameter %q is not a number.", name)
	}
	v.SetInt(n)
	return nil
}

// setOption parses the query parameters that routes have in common: wait and timeout for changes, and stale for reads.
func (b *binding) setOption(c *gate.Call, name, value string) error {
	op := b.route.Operation
	bad := func(want string) error {
		return kms.Errorf(kms.CodeInvalidRequest, "The query parameter %q must be %s.", name, want)
	}
	switch {
	case name == "wait" && op.Mutates:
		switch value {
		case "all":
			c.Wait = gate.WaitAll
		case "none":
			c.Wait = gate.WaitNone
		default:
			return bad("all or none")
		}
	case name == "timeout" && op.Mutates:
		d, err := time.ParseDuration(value)
		if err != nil || d < time.Millisecond || d > maxWait {
			return bad("a duration from 1ms to 1h, such as 500ms or 5s")
		}
		c.Timeout = d
	case name == "stale" && !op.Mutates:
		stale, err := strconv.ParseBool(value)
		if err != nil {
			return bad("true or false")
		}
		c.AllowStale = stale
	default:
		return kms.Errorf(kms.CodeInvalidRequest,
			"This path accepts %s %q.", phrase.UnknownParameter, kms.Printable(name))
	}
	return nil
}

func fillHeaders(c *gate.Call, h http.Header) (err error) {
	if c.Region, err = singleHeader(h, wire.HeaderRegion); err != nil {
		return err
	}
	if c.IdempotencyKey, err = singleHeader(h, wire.HeaderIdempotencyKey); err != nil {
		return err
	}
	if len(c.IdempotencyKey) > maxIdempotencyKey || kms.Printable(c.IdempotencyKey) != c.IdempotencyKey {
		return kms.Errorf(kms.CodeInvalidRequest,
			"The header %s can have at most %d printable characters.", wire.HeaderIdempotencyKey, maxIdempotencyKey)
	}
	minIndex, err := singleHeader(h, wire.HeaderMinIndex)
	if err != nil || minIndex == "" {
		return err
	}
	epoch, index, _ := strings.Cut(minIndex, ".")
	var errEpoch, errIndex error
	c.MinEpoch, errEpoch = strconv.ParseUint(epoch, 10, 64)
	c.MinIndex, errIndex = strconv.ParseUint(index, 10, 64)
	if errEpoch != nil || errIndex != nil {
		return kms.Errorf(kms.CodeInvalidRequest,
			"The header %s must be EPOCH.INDEX, as returned in %s.", wire.HeaderMinIndex, wire.HeaderIndex)
	}
	return nil
}

// singleHeader returns the value of a header that may appear at most once. name must be in canonical form.
func singleHeader(h http.Header, name string) (string, error) {
	switch v := h[name]; len(v) {
	case 0:
		return "", nil
	case 1:
		return v[0], nil
	default:
		return "", kms.Errorf(kms.CodeInvalidRequest, "The header %s is given more than once.", name)
	}
}
