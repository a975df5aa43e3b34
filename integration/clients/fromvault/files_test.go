package fromvault

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// TestPolicyFiles gives the same files to 'vault policy write' and to 'lockstep policy create', and compares the
// decisions of the two servers.
func TestPolicyFiles(t *testing.T) {
	const all = "create read update patch delete list"
	w, r := newRightsWorld(t), rand.New(rand.NewPCG(2, 0))
	w.bao.run(t, w.cluster, true, "lockstep migrate vault --hmac") // It copies the mounts, keys and secrets.
	files := []string{
		pathBlock("secret/*", all, "") + pathBlock("secret/data/a/*", "read", "") + pathBlock("old/a", "deny", ""),
		pathBlock("*", all, "") + pathBlock("+/data/a", "deny", "") + pathBlock("transit/keys/*", "read", ""),
		`{"path": {"transit/encrypt/a": {"capabilities": ["update"]}, "old/+": {"policy": "read"}}}`,
		`{"path": [{"team/kv/*": {"capabilities": ["read"]}}, {"team/kv/data/a": {"policy": "deny"}}]}`,
	}
	for i := range 20 {
		mount, file := []string{"secret/", "old/", "transit/", "team/kv/", "team/pay/"}[i%5], ""
		near := slices.DeleteFunc(slices.Clone(w.trials),
			func(q trial) bool { return !strings.HasPrefix(q.path, mount) })
		for range 3 + r.IntN(6) {
			file += randomBlock(r, near[r.IntN(len(near))], "a")
		}
		files = append(files, file)
	}

	m, stored := w.cluster.Manual(t, page), 0
	w.remarks = map[string][]string{}
	for i, file := range files {
		name := fmt.Sprint("file", i)
		w.bao.do(t, "PUT", "sys/policies/acl/"+name, object{"policy": file})
		theirs := w.bao.do(t, "PUT", "auth/token/create", object{"policies": []string{name}})["client_token"].(string)

		said, err := w.cluster.Shell(t, "lockstep policy create "+name+" "+m.Write(name, file)+" 2>&1")
		said, attach := strings.Join(strings.Fields(said), " "), " --policy "+name
		if w.remarks[name] = strings.Split(said, "Warning: "); err == nil {
			stored++
		} else if attach = ""; !strings.Contains(said, "grants nothing") {
			t.Fatalf("%s: %v: %s", file, err, said)
		}
		ours := m.Run("lockstep user create " + name + attach + ` --access-key -o json |
			jq -j '.access_key.access_key_id + "." + .secret_access_key'`)

		before := w.unremarked
		w.compareCallers(name, w.bao.as(theirs), sideOf(w.cluster).as(ours))
		if w.unremarked > before {
			t.Errorf("%s is %s\n%s", name, file, said)
		}
	}
	if stored < len(files)/2 || w.allowed == 0 {
		t.Errorf("only %d files were stored", stored)
	}
	t.Logf("%d of %d files were stored; %d requests, of which OpenBao allows %d; %d refused here with a warning",
		stored, len(files), w.requests, w.allowed, w.remarked)
}
