package main

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
)

func TestKeyListDescribesOnlyWhatTheSearchLacks(t *testing.T) {
	for _, tt := range []struct {
		line                string
		refusal             error
		searches, describes int
	}{
		{"key list", nil, 2, 1},
		{"key list", kms.Errorf(kms.CodeAccessDenied, "No."), 1, 2},
		{"key list --limit 1", nil, 0, 1},
		{"key list --marker more", nil, 0, 1},
	} {
		n := &node{refuse: map[*kms.Operation]error{kms.OpSearchKeys: tt.refusal},
			pages: map[*kms.Operation][]any{kms.OpSearchKeys: {&kms.SearchKeysAnswer{NextMarker: "more"},
				&kms.SearchKeysAnswer{Keys: []kms.FoundKey{{KeyID: testKey, KeyState: kms.StateEnabled}}}}}}
		out := person{t, serve(t, n), ""}.does(tt.line)
		calls := map[*kms.Operation]int{}
		for _, c := range n.calls {
			calls[c.Operation]++
		}
		if calls[kms.OpSearchKeys] != tt.searches || calls[kms.OpDescribeKey] != tt.describes ||
			strings.Count(out, "Enabled") != calls[kms.OpListKeys] {
			t.Errorf("%+v: %d searches, %d describes:\n%s", tt, calls[kms.OpSearchKeys], calls[kms.OpDescribeKey], out)
		}
	}
}

// With --limit, the command describes each key.
func TestKeyListEqualsDescribingEachKey(t *testing.T) {
	root := newRoot(t)
	root.does("key create --alias a --description first", "key create --alias b --key-spec ECC_NIST_P256 "+
		"--key-usage SIGN_VERIFY", "key create --alias c --origin EXTERNAL", "key disable b", "secret put kv/db a=b")
	root.piping(`{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"kms:ListKeys","Resource":"*"}]}`).
		does("policy create lists -")
	ann := root.hires("ann --policy lists")
	root.does("key allow a --user ann")
	for _, p := range []person{root, ann} {
		if got, want := p.gets(0, "key list", "first"), p.does("key list --limit 100"); got != want {
			t.Errorf("got\n%swant\n%s", got, want)
		}
	}
	ann.gets(0, "key list", "Keys without details (")
	ann.gets(0, "key list", "Aliases are missing")
}

func TestFolderReportEqualsAScan(t *testing.T) {
	root := newRoot(t)
	root.does("secret put kv/shop/db a=b", "secret put kv/shop/old/db a=b", "secret put kv/shopping/db a=b",
		"secret get kv/shop/old/db", "secret list kv/shop/", "secret destroy-all kv/shop/old/db --yes")
	root.hires("ann").isDenied("secret get kv/shop/never/there")
	var all struct {
		Events []struct{ Resources [2]struct{ ARN string } }
	}
	if err := json.Unmarshal([]byte(root.does("audit search --all -o json")), &all); err != nil {
		t.Fatal(err)
	}
	want := 0
	for _, e := range all.Events {
		if strings.Contains(fmt.Sprint(e.Resources), "kv/shop/") {
			want++
		}
	}
	root.gets(0, "audit report kv/shop/ -o json", fmt.Sprintf(`"records": %d,`, want))
	root.gets(0, "audit report kv/shop/", "user/ann")
}
