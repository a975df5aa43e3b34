package audit

import (
	"crypto/tls"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"pgregory.net/rapid"

	"github.com/lockstep-kms/lockstep/audit/chain"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

func sample() *Record {
	return &Record{
		Time:      time.Date(2026, 11, 23, 20, 15, 0, 123456789, time.FixedZone("", 3600)),
		EventID:   [16]byte{0, 1, 2, 3, 4, 5, 0x86, 7, 0x88, 9, 10, 11, 12, 13, 14, 15},
		RequestID: "req-1", Source: "kms.amazonaws.com", Name: "Encrypt", Region: "us-east-1",
		SourceIP: "192.0.2.1", UserAgent: `curl/8 "quoted" \ ` + "\x00\n\x7fé\xff€",
		Identity: Identity{Type: "Root", PrincipalID: "111122223333", ARN: "arn:aws:iam::111122223333:root",
			AccountID: "111122223333", AccessKeyID: "AKIAAAAAAAAAAAAAAAAA"},
		Parameters: []Pair{
			{Key: "keyId", Value: "alias/app"},
			{Key: "encryptionContext", Object: map[string]string{"tenant": "7", "app": "shop", "": "\u2028"}},
			Int("numberOfBytes", -32), Bool("dryRun", false),
		},
		Resources: []Resource{{ARN: "arn:aws:kms:us-east-1:111122223333:key/k1", AccountID: "111122223333", Type: "AWS::KMS::Key"}, {ARN: "arn:x"}},
		ReadOnly:  true, Recipient: "111122223333", Node: "node-a", Epoch: 1, Index: 1<<64 - 1,
	}
}

func TestGoldenRecords(t *testing.T) {
	refused := &Record{Time: time.Unix(0, 0), Source: "lockstep", Name: "Seal", ErrorCode: "access_denied", ErrorMessage: "No.", Response: []Pair{}}
	session := sample()
	session.TLS, session.Door, session.TraceID = TLS{tls.VersionTLS13, tls.TLS_AES_128_GCM_SHA256, "kms.example:8443"}, "awskms", "4bf92f3577b34da6a3ce929d0e0e4736"
	session.Identity = Identity{Type: "AssumedRole", PrincipalID: "AROAEXAMPLE:build", ARN: "arn:aws:sts::111122223333:assumed-role/ci/build", AccountID: "111122223333",
		AccessKeyID: "ASIAEXAMPLE", Session: Session{Created: session.Time, Provider: "arn:aws:iam::111122223333:oidc-provider/ci.example/t1", Subject: "repo:a",
			Issuer: Issuer{"Role", "AROAEXAMPLE", "arn:aws:iam::111122223333:role/ci", "111122223333", "ci"}}}
	session.Response = []Pair{Members("keyMetadata", Pair{Key: "keyId", Value: "k1"}, Bool("enabled", true), List("encryptionAlgorithms", []string{"SYMMETRIC_DEFAULT"})),
		Members("empty"), List("none", []string{})}
	web := sample()
	web.Identity = Identity{Type: "WebIdentityUser", PrincipalID: "ci.example:app:repo:a", UserName: "repo:a", Provider: "ci.example"}
	own := sample()
	own.Identity.Session.Created = own.Time
	event := &Record{Time: time.Unix(0, 0), Source: "lockstep", Name: "NodeUnsealed", Identity: Identity{Type: "Service", PrincipalID: "n1"}, Details: []Pair{Int("term", 7)}}
	bare := &Record{Service: true}
	var got strings.Builder
	for _, r := range []*Record{sample(), refused, {}, session, web, own, event, bare} {
		got.Write(r.AppendJSON(nil))
		got.WriteByte('\n')
	}
	want, err := os.ReadFile("testdata/records.jsonl")
	if err != nil || got.String() != string(want) {
		t.Errorf("testdata/records.jsonl differs (%v); got\n%s", err, got.String())
	}
}

// fullRecord returns a record in which every field has a value.
func fullRecord() *Record {
	r := sample()
	r.Response, r.Details, r.ErrorCode, r.ErrorMessage, r.Door, r.TraceID = []Pair{}, []Pair{}, "code", "message", "rest", "trace"
	r.TLS = TLS{tls.VersionTLS13, tls.TLS_AES_128_GCM_SHA256, "host"}
	r.CutOff = true
	r.Claim = Claim{"arn", "reason", true}
	r.ErrorReason, r.Denial = "why", &kms.Denial{Action: "action", Resource: "resource"}
	r.Materials = []Pair{{Key: "keyMaterialId", Value: "id"}}
	r.Identity.Origin = Origin{"account", "id", "name", "issuer"}
	r.Identity.UserName, r.Identity.Provider = "user", "issuer"
	r.Identity.Session = Session{Created: r.Time, Provider: "arn/issuer", Subject: "subject", Issuer: Issuer{"Role", "id", "arn", "account", "name"}}
	return r
}

// Every field of a record is written, and what a line has stands in docs/reference/audit-records.md.
func TestEveryFieldIsWritten(t *testing.T) {
	line := string(fullRecord().AppendJSON(nil))
	var change func(at string, r *Record, v reflect.Value)
	change = func(at string, r *Record, v reflect.Value) {
		before := reflect.New(v.Type()).Elem()
		before.Set(v)
		switch v.Interface().(type) {
		case time.Time:
			v.Set(reflect.ValueOf(time.Time{}))
		case string:
			v.SetString(v.String() + "x")
		case bool:
			v.SetBool(!v.Bool())
		case uint16, uint64:
			v.SetUint(v.Uint() - 1)
		default:
			if v.Kind() == reflect.Struct {
				for i := range v.NumField() {
					change(at+"."+v.Type().Field(i).Name, r, v.Field(i))
				}
				return
			}
			v.SetZero()
		}
		// Setting Details has the same effect as Service, and the others are about writing the line.
		unwritten := []string{"Record.Service", "Record.Size", "Record.NoSync", "Record.Sealing"}
		if !slices.Contains(unwritten, at) && string(r.AppendJSON(nil)) == line {
			t.Errorf("%s is in no line: write it in record.go, and give it a value in fullRecord", at)
		}
		v.Set(before)
	}
	r := fullRecord()
	change("Record", r, reflect.ValueOf(r).Elem())

	page, err := os.ReadFile("../docs/reference/audit-records.md")
	if err != nil {
		t.Fatal(err)
	}
	var members map[string]any
	if err := json.Unmarshal([]byte(line), &members); err != nil {
		t.Fatal(err)
	}
	maps.Copy(members, members["additionalEventData"].(map[string]any))
	for name := range members {
		if !strings.Contains(string(page), "`"+name+"`") {
			t.Errorf("docs/reference/audit-records.md does not say what %s is", name)
		}
	}
}

// checkLine parses a record's line with encoding/json, and compares the fields that callers control.
func checkLine(t testing.TB, r *Record) {
	t.Helper()
	line := r.AppendJSON(nil)
	if !utf8.Valid(line) || strings.ContainsFunc(string(line), text.IsInvisible) {
		t.Fatalf("not one line of UTF-8 that shows: %q", line)
	}
	var got struct {
		RequestID, EventSource, EventName, AWSRegion, SourceIPAddress, UserAgent, ErrorCode, ErrorMessage string
		EventTime                                                                                         time.Time
		UserIdentity                                                                                      struct{ Type, PrincipalID, ARN, AccountID, AccessKeyID string }
		RequestParameters, ResponseElements                                                               map[string]any
		Resources                                                                                         []Resource
		RecipientAccountID                                                                                string
		ReadOnly                                                                                          bool
	}
	if err := json.Unmarshal(line, &got); err != nil {
		t.Fatalf("%v: %s", err, line)
	}
	text := func(what, got, given string) {
		t.Helper()
		// The text is long enough to be truncated.
		if whole := string([]rune(given)); len(appendWhole(nil, whole)) > maxText+len(`""`) {
			kept, marked := strings.CutSuffix(got, cutMark)
			if !marked || !strings.HasPrefix(whole, kept) || len(appendWhole(nil, got)) <= maxText-len(`\u0000`) {
				t.Errorf("%s: it is cut to %q", what, got)
			}
			return
		}
		if want := strings.ToValidUTF8(given, "\ufffd"); got != want && !sameText(got, given) {
			t.Errorf("%s: got %q, want %q", what, got, want)
		}
	}
	text("requestID", got.RequestID, r.RequestID)
	text("eventName", got.EventName, r.Name)
	text("sourceIPAddress", got.SourceIPAddress, r.SourceIP)
	text("userAgent", got.UserAgent, r.UserAgent)
	text("errorMessage", got.ErrorMessage, r.ErrorMessage)
	text("arn", got.UserIdentity.ARN, r.Identity.ARN)
	for i, resource := range r.Resources {
		text("resource", got.Resources[i].ARN, resource.ARN)
	}
	for _, p := range r.Parameters {
		if m, ok := got.RequestParameters[validKey(p.Key)].(map[string]any); ok {
			checkObject(t, m, p.Object)
		}
	}
	if (got.RequestParameters == nil) != (r.Parameters == nil) {
		t.Errorf("requestParameters: %v for %v", got.RequestParameters, r.Parameters)
	}
}

// checkObject checks that every field is complete, unless the object is too large. In that case fields may be truncated
// or left out.
func checkObject(t testing.TB, got map[string]any, given map[string]string) {
	t.Helper()
	size := len("{")
	for k, v := range given {
		size += len(appendWhole(appendWhole(nil, k), v)) + len(":,")
	}
	for k, v := range given {
		value, there := got[validKey(k)].(string)
		whole, kept := string([]rune(v)), strings.TrimSuffix(value, cutMark)
		if !strings.HasPrefix(whole, kept) || size <= maxObject && (!there || value != whole) {
			t.Errorf("member %q of an object of %d bytes: got %q, want %q", k, size, value, whole)
		}
	}
}

// sameText compares two strings after replacing each invalid byte with U+FFFD, as encoding/json does.
func sameText(got, given string) bool { return got == string([]rune(given)) }

func validKey(s string) string { return string([]rune(s)) }

func TestEveryRecordIsOneLineOfJSON(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		text := func(label string) string {
			return string(rapid.SliceOfN(rapid.Byte(), 0, 40).Draw(rt, label))
		}
		r := &Record{
			Time: time.UnixMilli(rapid.Int64().Draw(rt, "time")), RequestID: text("request"), Name: text("name"), SourceIP: text("ip"),
			UserAgent: strings.Repeat(text("agent"), 40), ErrorCode: text("code"), ErrorMessage: text("message"),
			Identity: Identity{Type: text("type"), ARN: text("arn"), UserName: text("user"), Provider: text("idp"), Session: Session{Created: time.UnixMilli(rapid.Int64().Draw(rt, "created")),
				Provider: text("provider"), Subject: text("subject"), Issuer: Issuer{Type: text("issuer"), UserName: text("role")}}},
			TLS: TLS{rapid.Uint16().Draw(rt, "tls"), rapid.Uint16().Draw(rt, "cipher"), text("host")}, Door: text("door"), TraceID: text("trace"),
			Response: []Pair{Members("m", Pair{Key: "k", Value: text("member")}), List("l", []string{text("entry")})}, Index: rapid.Uint64().Draw(rt, "index"),
		}
		for range rapid.IntRange(0, 3).Draw(rt, "pairs") {
			r.Parameters = append(r.Parameters, Pair{Key: text("key"), Value: text("value")})
		}
		r.Parameters = append(r.Parameters, Int("int", rapid.Int64().Draw(rt, "int")), Pair{Key: "context",
			Object: rapid.MapOf(rapid.String(), rapid.String()).Draw(rt, "context")})
		r.Resources = append(r.Resources, Resource{ARN: text("resource")})
		checkLine(t, r)
	})
}

func TestObjectsAreSorted(t *testing.T) {
	m := map[string]string{}
	for c := 'z'; c >= 'a'; c-- {
		m[string(c)] = "v"
		line := string(new(encoder).appendObject(nil, m, maxRecord))
		at := -1
		for _, k := range slices.Sorted(maps.Keys(m)) {
			next := strings.Index(line, `"`+k+`":`)
			if next <= at {
				t.Fatalf("%s", line)
			}
			at = next
		}
	}
}

func FuzzAppendString(f *testing.F) {
	f.Add("plain")
	// At these sizes the object fits, its value is truncated, its field is left out, or the string itself is truncated.
	for _, n := range []int{1364, 1365, 2700, 3056, 9000} {
		f.Add(strings.Repeat("\x00", n))
	}
	f.Add("\x00\x1f\x7f\"\\\n\xff\xc3\u2028\ufffd")
	f.Fuzz(func(t *testing.T, s string) {
		checkLine(t, &Record{UserAgent: s, RequestID: s, Parameters: []Pair{{Key: s, Object: map[string]string{s: s}}}})
	})
}

func TestRenderingDoesNotAllocate(t *testing.T) {
	r, b := sample(), make([]byte, 0, 4096)
	r.TLS = TLS{tls.VersionTLS12, tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, "kms.example"}
	r.Identity.Session = Session{Created: r.Time, Issuer: Issuer{Type: "Role"}, Provider: "arn:x/y", Subject: "s"}
	if n := testing.AllocsPerRun(100, func() { b = r.AppendJSON(b[:0]) }); n != 0 {
		t.Errorf("%v allocations a record", n)
	}
}

func BenchmarkAppendJSON(b *testing.B) {
	r, buf := sample(), make([]byte, 0, 4096)
	b.ReportAllocs()
	for b.Loop() {
		buf = r.AppendJSON(buf[:0])
	}
	b.SetBytes(int64(len(buf)))
}

// TestParametersAreCut checks that a record stays short however long the caller's parameters are.
func TestParametersAreCut(t *testing.T) {
	long, many := strings.Repeat("x", 1<<16), map[string]string{}
	for i := range 100 {
		many[fmt.Sprintf("%04d", i)] = long[:1000]
	}
	// This context has the maximum allowed size, and is not truncated.
	context := map[string]string{"a": long[:8000], "b": "", "c": long[:150]}
	var got struct {
		RequestParameters, ResponseElements struct {
			Text            string
			Object, Context map[string]string
		}
	}
	pairs := []Pair{{Key: "text", Value: long}, {Key: "object", Object: many}, {Key: "context", Object: context}}
	for _, r := range []*Record{{Parameters: pairs}, {Response: pairs}} {
		// A null in the JSON leaves the earlier value in got.
		if err := json.Unmarshal(r.AppendJSON(nil), &got); err != nil {
			t.Fatal(err)
		}
	}
	for which, of := range []struct {
		Text            string
		Object, Context map[string]string
	}{got.RequestParameters, got.ResponseElements} {
		size := len("{}")
		for k, v := range of.Object {
			size += len(`"":"",`) + len(k) + len(v)
		}
		if size--; of.Text != long[:1024-len(cutMark)]+cutMark || size > 16<<10 || size < 16<<10-len(many) ||
			len(of.Object) != len(many) || !maps.Equal(of.Context, context) {
			t.Errorf("%d: %d bytes in a text, %d in an object of %d, %d in a context", which, len(of.Text), size, len(of.Object), len(of.Context["a"]))
		}
	}
}

// TestNoRecordIsTooLong checks that every record fits in a datagram, whatever its contents and escaping, and that text
// is truncated only between characters.
func TestNoRecordIsTooLong(t *testing.T) {
	for _, c := range []string{"x", "\x01", `"`, "\\", "\u2028", "\u0085", "é", "€", "\U0001f511", "\xff", "x\xe2\x82", "\ufffd"} {
		long := strings.Repeat(c, 40<<10)
		context := map[string]string{long[:3996]: long[:4104], "a": long[:8100]}
		list := List("l", []string{long, long, long, long, long, long, long, long, long, long, long, long, long, long, long, long, long, long})
		everything := []Pair{{Key: "t", Value: long}, Document("d", long), {Key: "source", Object: context}, {Key: "destination", Object: context}, list, Document("e", long),
			Members("m", list, Document("d", long), Int("n", 1)), Entries("entries", []Pair{Members("", Pair{Key: "k", Object: context}), list, list}), Bool("last", true)}
		long = strings.Repeat(c, 2<<10)
		for _, r := range []*Record{
			{Parameters: everything[2:4]},
			{Parameters: everything, Response: everything, Details: everything},
			{Parameters: everything, Response: everything, Details: everything, RequestID: long, Source: long, Name: long, Region: long, SourceIP: long, UserAgent: long,
				Identity: Identity{long, long, long, long, long, long, long,
					Session{time.Unix(0, 0), Issuer{long, long, long, long, long}, long + "/" + long, long},
					Origin{long, long, long, long}},
				Materials:   []Pair{list, {Key: "destination", Value: long}},
				Claim:       Claim{long, long, true},
				ErrorReason: long, Denial: &kms.Denial{Action: long, Resource: long},
				Resources: []Resource{{long, long, long}, {long, long, long}, {long, long, long}}, ErrorCode: long, ErrorMessage: long, Recipient: long,
				TLS: TLS{tls.VersionTLS12, tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, long}, Node: long, Door: long, TraceID: long, Epoch: 1<<64 - 1, Index: 1<<64 - 1},
		} {
			line, _ := chain.AppendLink(r.appendUnclosed([]byte("before")), len("before"), 1<<64-1, chain.Hash{})
			line = line[len("before"):]
			if !json.Valid(line) || !utf8.Valid(line) || len(line) >= maxRecord {
				t.Errorf("%q: %d bytes, JSON: %v", c, len(line), json.Valid(line))
			}
			if utf8.ValidString(c) && c != "\ufffd" && strings.Contains(string(line), "\ufffd") {
				t.Errorf("%q is cut within a character", c)
			}
		}
	}
}
