package chain

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"
	"unicode/utf8"
)

// call is a record with every field that the reader extracts.
const call = `{"eventVersion":"1.11","eventTime":"2026-11-26T20:53:13.123Z","eventID":"e","requestID":"r","eventSource":"lockstep","eventName":"Encrypt","sourceIPAddress":"10.0.0.1",` +
	`"userIdentity":{"type":"AssumedRole","principalId":"AROA:s","arn":"arn:aws:sts::1:assumed-role/a/s","accountId":"1","accessKeyId":"ASIA","sessionContext":{"sessionIssuer":{"type":"Role","arn":"arn:aws:iam::1:role/a"}}},` +
	`"requestParameters":{"a":[-0.5e+3,{"b":"\"é\u0001"}]},"resources":[{"ARN":"k1","accountId":"1","type":"AWS::KMS::Key"},{"ARN":"k2","accountId":"2"}],"errorCode":"denied","readOnly":true,` +
	`"eventType":"AwsServiceEvent","recipientAccountId":"1","serviceEventDetails":{"x":null},"additionalEventData":{"node":"n1","index":"1.2","seq":1,"prev":"x"}}`

// find returns the value that encoding/json finds at a path, or nil if there is none.
func find(value []byte, path string) []byte {
	for name := range strings.FieldsSeq(path) {
		if len(name) == 1 { // an array index
			var list []json.RawMessage
			_ = json.Unmarshal(value, &list)
			value = append(list, nil, nil, nil)[name[0]-'0']
			continue
		}
		var object map[string]json.RawMessage
		_ = json.Unmarshal(value, &object)
		value = object[name]
	}
	return value
}

func text(value []byte) string {
	var v any
	_ = json.Unmarshal(value, &v)
	s, _ := v.(string)
	return s
}

// hasDistinctNames reports whether every field name of an object is unique, not empty, and ASCII without escapes.
func hasDistinctNames(value []byte) bool {
	d := json.NewDecoder(bytes.NewReader(value))
	if start, _ := d.Token(); start != json.Delim('{') {
		return true
	}
	for seen := map[string]bool{"": true}; d.More(); _ = d.Decode(new(json.RawMessage)) {
		from := d.InputOffset()
		token, _ := d.Token()
		name := token.(string)
		if written := value[from:d.InputOffset()]; seen[name] || !bytes.HasSuffix(written, []byte(`"`+name+`"`)) || len(name) != utf8.RuneCountInString(name) {
			return false
		}
		seen[name] = true
	}
	return true
}

// FuzzRecord compares the reader with encoding/json. They may differ only because of the reader's limits.
func FuzzRecord(f *testing.F) {
	golden, err := os.ReadFile("../testdata/records.jsonl")
	if err != nil {
		f.Fatal(err)
	}
	for line := range bytes.Lines(golden) {
		f.Add(bytes.TrimSuffix(line, []byte("\n")))
	}
	for _, s := range []string{call, ``, `{}`, `{}x`, `[]`, `null`, ` {}`, `{ }`, `{"a":1,}`, `{"a" 1}`, `{"a":"`, `{"a":"\x"}`, `{"a":"\u12g4"}`, "{\"a\":\"\t\"}",
		`{"eventTime":"2026-02-29T00:00:00.000Z"}`, `{"eventTime":"2024-02-29T23:59:59.999Z"}`, `{"eventTime":"2024-02-29T23:59:60.999Z"}`, `{"eventTime":"2026-11-26T20:53:13+01:00"}`,
		`{"eventName":"A","eventName":5}`, `{"eventName":"\u0041\ud83d\ude00\ud800"}`, `{"eventName":"\xff"}`, "{\"eventName\":\"\xff\"}", `{"event\u004eame":"x"}`, `{"é":1,"":2}`,
		`{"userIdentity":{"arn":"a"},"userIdentity":{"principalId":"p"}}`, `{"userIdentity":[{"arn":"a"}]}`, `{"userIdentity":{"sessionContext":{"sessionIssuer":{"arn":"i","arn":"j"}}}}`,
		`{"resources":{"ARN":"a"}}`, `{"resources":[[{"ARN":"a"}],1,{"ARN":"b"}]}`, `{"resources":[{"ARN":{"ARN":"x"},"accountId":["1"]}]}`, `{"readOnly":"true"}`,
		`{"a":[1,-0.5e+3,true,false,null,"",{},[]],"b":{"c":1,"c":2}}`, `{"a":01}`, `{"a":1.}`, `{"a":-}`, `{"a":tru}`, `{"additionalEventData":{"node":"n"},"a":1}`,
	} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, line []byte) {
		if bytes.Count(line, []byte(`":`)) > maxNames || bytes.Count(line, []byte("{"))+bytes.Count(line, []byte("[")) > maxDepth {
			return
		}
		var compact bytes.Buffer
		ok := json.Compact(&compact, line) == nil && bytes.Equal(compact.Bytes(), line) && line[0] == '{' && utf8.Valid(line)
		for _, path := range []string{"", "userIdentity", "userIdentity sessionContext", "userIdentity sessionContext sessionIssuer", "resources 0", "resources 1", "serviceEventDetails", "additionalEventData"} {
			ok = ok && hasDistinctNames(find(line, path))
		}
		var r Record
		if err := r.Read(line); ok != (err == nil) {
			t.Fatalf("%q: %v, encoding/json takes it: %v", line, err, ok)
		}
		if !ok {
			return
		}
		for path, got := range map[string][]byte{"eventName": r.Name, "eventSource": r.Source, "eventType": r.Type, "sourceIPAddress": r.Address, "errorCode": r.ErrorCode, "requestID": r.RequestID, "eventID": r.EventID,
			"recipientAccountId": r.Account, "userIdentity arn": r.ARN, "userIdentity principalId": r.PrincipalID, "userIdentity accessKeyId": r.AccessKeyID, "userIdentity sessionContext sessionIssuer arn": r.Issuer,
			"resources 0 ARN": r.Resources[0].ARN, "resources 0 accountId": r.Resources[0].Account, "resources 1 ARN": r.Resources[1].ARN, "resources 1 accountId": r.Resources[1].Account} {
			if text(find(line, path)) != string(got) {
				t.Errorf("%q: %s is %q", line, path, got)
			}
		}
		for path, got := range map[string]Span{"resources": r.Listed, "resources 0": r.Resources[0].At, "resources 1": r.Resources[1].At, "serviceEventDetails": r.Details} {
			if string(find(line, path)) != string(line[got.From:got.To]) {
				t.Errorf("%q: %s is %q", line, path, line[got.From:got.To])
			}
		}
		at, err := time.Parse(time.RFC3339, text(find(line, "eventTime")))
		if r.Timed != (err == nil) || r.Timed && r.At != at.UnixMilli() || r.ReadOnly != (string(find(line, "readOnly")) == "true") || r.More != (find(line, "resources 2") != nil) {
			t.Errorf("%q is %+v", line, r)
		}
		place, node := find(line, "additionalEventData"), ""
		if bytes.HasSuffix(line, fmt.Appendf(nil, `"additionalEventData":%s}`, place)) {
			node = text(find(place, "node"))
		}
		if string(r.Node) != node {
			t.Errorf("%q has node %q", line, r.Node)
		}
	})
}

func TestRecordBounds(t *testing.T) {
	for n, want := range map[int]error{maxDepth: nil, maxDepth + 1: ErrNoObject} {
		if err := new(Record).Read([]byte(`{"a":` + strings.Repeat("[", n) + strings.Repeat("]", n) + "}")); err != want {
			t.Errorf("%d lists: %v", n, err)
		}
	}
	for n, want := range map[int]error{maxNames: nil, maxNames + 1: ErrNames} {
		b := []byte("{")
		for i := range n {
			b = append(b, '"', 'a'+byte(i/26), 'a'+byte(i%26), '"', ':', '1', ',')
		}
		b[len(b)-1] = '}'
		if err := new(Record).Read(b); err != want {
			t.Errorf("%d members: %v", n, err)
		}
	}
}

func BenchmarkRecord(b *testing.B) {
	line := []byte(call)
	b.SetBytes(int64(len(line)))
	for b.Loop() {
		if err := new(Record).Read(line); err != nil {
			b.Fatal(err)
		}
	}
}
