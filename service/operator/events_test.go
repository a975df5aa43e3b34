package operator_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/audit/index"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// event holds the fields of an audit record that the tests read.
type event struct {
	EventID, EventName, RequestID, ErrorCode, RecipientAccountID string
	UserIdentity                                                 struct{ ARN, AccessKeyID, PrincipalID string }
	Resources                                                    []struct{ ARN, AccountID string }
}

// lookUp returns one page of LookupEvents results.
func lookUp(t *testing.T, n *servicetest.Node, who servicetest.Credentials, q kms.LookupEventsRequest) (events []event, a *kms.LookupEventsAnswer) {
	t.Helper()
	answer, err := n.Do(who, kms.OpLookupEvents, &q)
	servicetest.Want(t, "look up", err, "")
	a = answer.(*kms.LookupEventsAnswer)
	for _, line := range a.Events {
		var e event
		if err := json.Unmarshal(line, &e); err != nil {
			t.Fatal(err)
		}
		events = append(events, e)
	}
	return events, a
}

// namesOf returns the names of events, in order.
func namesOf(events []event) (all []string) {
	for _, e := range events {
		all = append(all, e.EventName)
	}
	return all
}

// Every filter finds exactly the matching events from all nodes, newest first. A lookup itself shows up in the next
// lookup.
func TestLookupEvents(t *testing.T) {
	p := servicetest.NewPair(t)
	key := p.CreateKey(p.Alice)
	p.Must(t, p.Alice, kms.OpCreateAlias, &kms.CreateAliasRequest{AliasName: "alias/a", TargetKeyID: key})
	ciphertext := p.Encrypt(t, p.Alice, key, servicetest.Message, nil)
	// Event times have millisecond precision.
	for encrypted := time.Now().UnixMilli(); time.Now().UnixMilli() == encrypted; {
	}
	p.On(t, kms.OpDecrypt, &kms.DecryptRequest{CiphertextBlob: ciphertext})
	_, err := p.Do(p.Alice, kms.OpDescribeKey, &kms.DescribeKeyRequest{KeyID: "alias/nowhere"})
	servicetest.Want(t, "describe", err, kms.CodeNotFound)

	arn := "arn:aws:kms:" + servicetest.FirstRegion + ":" + servicetest.AliceID + ":key/" + key
	last, _ := lookUp(t, p.Node, p.Alice, kms.LookupEventsRequest{EventName: "Decrypt"})
	if len(last) != 1 {
		t.Fatalf("%d records of the decryption", len(last))
	}
	for _, c := range []struct {
		name string
		q    kms.LookupEventsRequest
		want []string
	}{
		{"id", kms.LookupEventsRequest{KeyID: key}, []string{"Decrypt", "Encrypt", "CreateAlias", "CreateKey"}},
		{"arn", kms.LookupEventsRequest{KeyID: arn, EventName: "Encrypt"}, []string{"Encrypt"}},
		{"alias", kms.LookupEventsRequest{KeyID: "alias/a", ReadOnly: "false"}, []string{"CreateAlias", "CreateKey"}},
		{"alias arn", kms.LookupEventsRequest{KeyID: strings.Replace(arn, "key/"+key, "alias/a", 1), Limit: 1}, []string{"Decrypt"}},
		{"error", kms.LookupEventsRequest{ErrorCode: "not_found"}, []string{"DescribeKey"}},
		{"principal's arn", kms.LookupEventsRequest{Principal: "arn:aws:iam::" + servicetest.AliceID + ":root",
			EventName: "Decrypt"}, []string{"Decrypt"}},
		{"access key", kms.LookupEventsRequest{Principal: p.Alice.AccessKeyID, EventName: "Decrypt"},
			[]string{"Decrypt"}},
		{"another principal", kms.LookupEventsRequest{Principal: p.Bob.AccessKeyID}, nil},
		{"event id", kms.LookupEventsRequest{EventID: last[0].EventID}, []string{"Decrypt"}},
		{"request id", kms.LookupEventsRequest{RequestID: last[0].RequestID, EventName: "Decrypt"}, []string{"Decrypt"}},
		{"source", kms.LookupEventsRequest{SourceIPAddress: "192.0.2.1", EventName: "Encrypt"}, []string{"Encrypt"}},
		{"another source", kms.LookupEventsRequest{SourceIPAddress: "192.0.2.2"}, nil},
		{"account", kms.LookupEventsRequest{AccountID: servicetest.AliceID, EventName: "Encrypt"}, []string{"Encrypt"}},
		{"another account", kms.LookupEventsRequest{AccountID: servicetest.BobID}, nil},
		{"time", kms.LookupEventsRequest{StartTime: time.Now().Add(-time.Hour).Format(time.RFC3339), EndTime: time.Now().Add(time.Hour).Format(time.RFC3339), EventName: "Encrypt"}, []string{"Encrypt"}},
		{"past", kms.LookupEventsRequest{EndTime: time.Now().Add(-time.Hour).Format(time.RFC3339)}, nil},
		{"future", kms.LookupEventsRequest{StartTime: time.Now().Add(time.Hour).Format(time.RFC3339)}, nil},
	} {
		for _, n := range []*servicetest.Node{p.Node, p.Second} {
			got, a := lookUp(t, n, p.Alice, c.q)
			if !slices.Equal(namesOf(got), c.want) || a.SilentNodes != 0 {
				t.Errorf("%s by %s: %v, %d silent; want %v", n.Name, c.name, namesOf(got), a.SilentNodes, c.want)
			}
		}
	}
	all, _ := lookUp(t, p.Node, p.Alice, kms.LookupEventsRequest{})
	if all[0].EventName != "LookupEvents" {
		t.Errorf("the latest record is %s, not that of the look-up before", all[0].EventName)
	}
	p.Second.Catalog.Seal()
	if got, a := lookUp(t, p.Node, p.Alice, kms.LookupEventsRequest{KeyID: key}); a.SilentNodes != 1 ||
		slices.Contains(namesOf(got), "Decrypt") {
		t.Errorf("while a node is sealed: %v, %d silent", namesOf(got), a.SilentNodes)
	}
}

// An invalid lookup is rejected before the search starts.
func TestLookupEventsRefuses(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	for name, c := range map[string]struct {
		q    kms.LookupEventsRequest
		code kms.Code
	}{
		"limit":      {kms.LookupEventsRequest{Limit: 1001}, kms.CodeValidation},
		"start":      {kms.LookupEventsRequest{StartTime: "yesterday"}, kms.CodeValidation},
		"end":        {kms.LookupEventsRequest{EndTime: "1969-12-31T00:00:00Z"}, kms.CodeValidation},
		"order":      {kms.LookupEventsRequest{StartTime: "2026-01-02T00:00:00Z", EndTime: "2026-01-01T00:00:00Z"}, kms.CodeValidation},
		"read only":  {kms.LookupEventsRequest{ReadOnly: "perhaps"}, kms.CodeValidation},
		"account":    {kms.LookupEventsRequest{AccountID: "12"}, kms.CodeValidation},
		"long":       {kms.LookupEventsRequest{Principal: strings.Repeat("x", 2049)}, kms.CodeValidation},
		"key":        {kms.LookupEventsRequest{KeyID: "?"}, kms.CodeInvalidKeyID},
		"alias":      {kms.LookupEventsRequest{KeyID: "alias/nowhere"}, kms.CodeNotFound},
		"marker":     {kms.LookupEventsRequest{Marker: "bWFya2Vy"}, kms.CodeInvalidMarker},
		"not base64": {kms.LookupEventsRequest{Marker: "?"}, kms.CodeInvalidMarker},
	} {
		_, err := w.Do(w.Alice, kms.OpLookupEvents, &c.q)
		servicetest.Want(t, name, err, c.code)
	}
	none := w.Cluster.Node(servicetest.Options{Trail: broken{}})
	_, err := none.Do(w.Alice, kms.OpLookupEvents, &kms.LookupEventsRequest{})
	servicetest.Want(t, "an index that is being made", err, kms.CodeUnavailable)
	if _, a := lookUp(t, w.Node, w.Alice, kms.LookupEventsRequest{}); a.SilentNodes != 1 {
		t.Errorf("%d silent nodes, one cannot search", a.SilentNodes)
	}
	none.Controls.Trail = partial{}
	for _, n := range []*servicetest.Node{w.Node, none} {
		if _, a := lookUp(t, n, w.Alice, kms.LookupEventsRequest{}); a.SilentNodes != 1 {
			t.Errorf("%s: %d silent nodes, one cannot read a file", n.Name, a.SilentNodes)
		}
	}
	none.Controls.Trail = nil
	_, err = none.Do(w.Alice, kms.OpLookupEvents, &kms.LookupEventsRequest{})
	servicetest.Want(t, "no file", err, kms.CodeUnsupported)
}

// broken is a trail that cannot be searched.
type broken struct{}

func (broken) Search(context.Context, index.Query) (index.Page, error) {
	return index.Page{}, errors.New("broken")
}

// partial is a trail with a file that cannot be read.
type partial struct{}

func (partial) Search(context.Context, index.Query) (index.Page, error) {
	return index.Page{Partial: true}, nil
}

// A tenant sees the events of its own account. Another tenant's use of its keys is visible to both, but a denied call
// reveals no resources of the other account.
func TestTenantsLookUpTheirOwn(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	key := w.CreateKey(w.Alice)
	arn := "arn:aws:kms:" + servicetest.FirstRegion + ":" + servicetest.AliceID + ":key/" + key
	nowhere := arn[:len(arn)-4] + "0000"
	own := w.CreateKey(w.Bob)
	for _, name := range []string{arn, nowhere} {
		_, err := w.Do(w.Bob, kms.OpEncrypt, &kms.EncryptRequest{KeyID: name, Plaintext: []byte("x")})
		servicetest.Want(t, "encrypt", err, kms.CodeAccessDenied)
	}
	_, err := w.Do(servicetest.Credentials{}, kms.OpListKeys, &kms.ListRequest{})
	servicetest.Want(t, "nobody", err, kms.CodeUnauthenticated)

	for _, q := range []kms.LookupEventsRequest{{}, {AccountID: servicetest.AliceID}, {Principal: w.Alice.AccessKeyID},
		{KeyID: own}, {ErrorCode: "unauthenticated"}, {KeyID: arn}} {
		events, _ := lookUp(t, w.Node, w.Bob, q)
		for _, e := range events {
			// The operator created this account.
			if e.RecipientAccountID != servicetest.BobID && e.EventName != "CreateAccount" {
				t.Errorf("%+v shows %+v to the other tenant", q, e)
			}
			for _, r := range e.Resources {
				if r.AccountID != servicetest.BobID {
					t.Errorf("%+v tells of %s", q, r.ARN)
				}
			}
			if q.KeyID == arn || q.AccountID == servicetest.AliceID {
				t.Errorf("a refused call is found by what it was refused: %+v", e)
			}
		}
	}
	// Denied calls look the same whether or not the key exists.
	refused, a := lookUp(t, w.Node, w.Bob, kms.LookupEventsRequest{ErrorCode: "access_denied", EventName: "Encrypt"})
	if len(refused) != 2 || strings.Contains(string(a.Events[0]), `"resources"`) || strings.Contains(string(a.Events[1]), `"resources"`) {
		t.Errorf("%s", a.Events)
	}
	// The key's owner sees who tried to use it.
	tried, _ := lookUp(t, w.Node, w.Alice, kms.LookupEventsRequest{KeyID: key, ErrorCode: "access_denied"})
	if len(tried) != 1 || tried[0].UserIdentity.PrincipalID != servicetest.BobID ||
		tried[0].UserIdentity.AccessKeyID != "" || len(tried[0].Resources) != 1 || tried[0].Resources[0].ARN != arn {
		t.Errorf("the owner of the key sees %+v", tried)
	}
	// The operator's root sees all events, including unauthenticated calls.
	seen, _ := lookUp(t, w.Node, w.Root, kms.LookupEventsRequest{ErrorCode: "unauthenticated"})
	if len(seen) != 1 || seen[0].RecipientAccountID != "" {
		t.Errorf("the operator sees %+v", seen)
	}
	if seen, _ = lookUp(t, w.Node, w.Root, kms.LookupEventsRequest{KeyID: arn, EventName: "Encrypt"}); len(seen) != 1 {
		t.Errorf("the operator finds %d refused calls of the key", len(seen))
	}
}

// In the operator account, policies decide who sees all events, and a Deny wins. In other accounts nobody sees them
// all, whatever the policies say.
func TestReadAuditIsTheOperators(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	w.CreateKey(w.Alice)
	look := servicetest.Statement("Allow", "cloudtrail:LookupEvents", "*")
	for i, c := range []struct {
		name       string
		root       servicetest.Credentials
		statements []string
		code       kms.Code
		all        bool
	}{
		{"nothing", w.Root, []string{servicetest.Statement("Allow", "kms:*", "*")}, kms.CodeAccessDenied, false},
		{"audit without look-up", w.Root, []string{servicetest.Statement("Allow", "lockstep:ReadAudit", "*")},
			kms.CodeAccessDenied, false},
		{"look-up", w.Root, []string{look}, "", false},
		{"audit", w.Root, []string{look, servicetest.Statement("Allow", "lockstep:ReadAudit", "*")}, "", true},
		{"everything", w.Root, []string{servicetest.Statement("Allow", "*", "*")}, "", true},
		{"denied", w.Root, []string{servicetest.Statement("Allow", "*", "*"),
			servicetest.Statement("Deny", "Lockstep:readaudit", "*")}, "", false},
		{"look-up denied", w.Root, []string{servicetest.Statement("Allow", "*", "*"),
			servicetest.Statement("Deny", "cloudtrail:*", "*")}, kms.CodeAccessDenied, false},
		{"another account", w.Bob, []string{servicetest.Statement("Allow", "*", "*")}, "", false},
	} {
		// Create the user in that account.
		of := servicetest.World{Cluster: w.Cluster, Node: w.Node, Alice: c.root, Bob: w.Bob}
		user := of.NewUser(t, fmt.Sprintf("user-%d", i), servicetest.Policy(c.statements...))
		answer, err := w.Do(user, kms.OpLookupEvents, &kms.LookupEventsRequest{Principal: w.Alice.AccessKeyID})
		servicetest.Want(t, c.name, err, c.code)
		if err == nil && (len(answer.(*kms.LookupEventsAnswer).Events) > 0) != c.all {
			t.Errorf("%s: sees all is %v", c.name, !c.all)
		}
	}
}

func TestEventsOfAKeyStore(t *testing.T) {
	w, alice := servicetest.AliceWorld(t, servicetest.Options{})
	q := kms.LookupEventsRequest{KeyID: alice.NewStore(t, "one").CustomKeyStoreID}
	alice.NewStore(t, "other")
	if found, _ := lookUp(t, w.Node, w.Alice, q); len(found) != 2 {
		t.Errorf("want its creation and connection, got %v", namesOf(found))
	}
	if found, _ := lookUp(t, w.Node, w.Bob, q); len(found) != 0 {
		t.Errorf("another account finds %v", namesOf(found))
	}
}
