package index

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// crossAccountRecord is a record of a call by account 2 that used its own key and a key of account 1. Everything in it
// except times, IDs and event names is private to one of the two accounts.
const crossAccountRecord = `{"eventVersion":"1.11","eventTime":"2026-11-26T20:53:13.123Z","eventID":"event",` +
	`"requestID":"request","eventSource":"kms.amazonaws.com","eventName":"ReEncrypt",` +
	`"awsRegion":"us-east-1","sourceIPAddress":"private-address","userAgent":"private-agent","userIdentity":{"type":"AssumedRole","principalId":"AROA:s","arn":"arn:private-session","accountId":"2",` +
	`"accessKeyId":"private-access-key","sessionContext":{"sessionIssuer":{"type":"Role","arn":"arn:private-role"}}},"requestParameters":{"keyId":"alias/private-alias"},` +
	`"responseElements":{"x":"private-response"},"resources":[{"ARN":"arn:own","accountId":"1","type":"AWS::KMS::Key"},{"ARN":"arn:private-key","accountId":"2"}]ERROR,"readOnly":true,` +
	`"eventType":"AwsApiCall","recipientAccountId":"2","tlsDetails":{"tlsVersion":"TLSv1.3","clientProvidedHostHeader":"private-host"},"additionalEventData":{"node":"n1","traceId":"private-trace","seq":1,"prev":""}}`

// The owner of a key sees that another account used it, when, and the caller's principal ID. The owner cannot search by
// any other detail.
func TestForeignCalls(t *testing.T) {
	for name, failed := range map[string]string{"done": "", "failed": `,"errorCode":"private-error","errorMessage":"private-message"`} {
		path := filepath.Join(t.TempDir(), "audit.jsonl")
		if err := os.WriteFile(path, []byte(strings.Replace(crossAccountRecord, "ERROR", failed, 1)+"\n"),
			0o600); err != nil {
			t.Fatal(err)
		}
		x := Open(Options{Path: path})
		defer x.Close()
		finds := func(q Query) [][]byte {
			q.Limit, q.Bytes = 10, 1<<20
			page, err := x.Search(context.Background(), q)
			if err != nil {
				t.Fatal(err)
			}
			var lines [][]byte
			for _, h := range page.Hits {
				lines = append(lines, h.Line)
			}
			return lines
		}
		lines := finds(Query{Visible: "1"})
		if len(lines) != 1 || strings.Contains(string(lines[0]), "private") {
			t.Fatalf("%s: %s", name, lines)
		}
		var m map[string]any
		if err := json.Unmarshal(lines[0], &m); err != nil {
			t.Fatal(err)
		}
		identity, resources := m["userIdentity"].(map[string]any), m["resources"].([]any)
		if m["eventTime"] != "2026-11-26T20:53:13.123Z" || m["eventName"] != "ReEncrypt" || m["additionalEventData"].(map[string]any)["seq"] != 1.0 || identity["accountId"] != "2" || identity["principalId"] != "AROA:s" ||
			len(resources) != 1 || resources[0].(map[string]any)["ARN"] != "arn:own" || (m["errorCode"] != nil) != (failed != "") {
			t.Errorf("%s: %s", name, lines[0])
		}
		for _, q := range []Query{{Principal: "AROA:s"}, {Key: "arn:own"}, {Event: "ReEncrypt"}, {EventID: "event"}, {RequestID: "request"}, {Account: "2"}, {Account: "1"}} {
			if q.Visible = "1"; len(finds(q)) != 1 {
				t.Errorf("%s: %+v finds nothing", name, q)
			}
		}
		for _, q := range []Query{{Principal: "arn:private-session"}, {Principal: "arn:private-role"}, {Principal: "private-access-key"}, {Key: "arn:private-key"},
			{Source: "private-address"}, {Error: "private-error"}} {
			if q.Visible = "1"; len(finds(q)) != 0 {
				t.Errorf("%s: %+v tells what is not shown", name, q)
			}
			if q.Visible = "2"; len(finds(q)) == 0 && (q.Error == "" || failed != "") {
				t.Errorf("%s: %+v finds nothing for who called", name, q)
			}
		}
		if whole := finds(Query{All: true}); len(whole) != 1 || !strings.Contains(string(whole[0]), "private-alias") {
			t.Errorf("%s: who sees all is shown %s", name, whole)
		}
	}
}
