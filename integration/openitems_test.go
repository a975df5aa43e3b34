package integration

import (
	"encoding/json"
	"fmt"
	"strings"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/kms"
)

// lostChanges are changes, other than new keys, that only the nodes left behind have acknowledged.
type lostChanges struct {
	*rekeying
	key, doomed  string
	old, rotated client.Config
}

func prepareLostChanges(r *rekeying) *lostChanges {
	l := &lostChanges{rekeying: r, key: createKey(r.t, r.c.Client(), "orders"),
		doomed: createKey(r.t, r.c.Client(), "pending")}
	n := r.c.Nodes[0]
	l.at(n, "user create shop", "user create intern")
	l.at(n, "secret put kv/db n=first", "secret update kv/db --max-versions 3")
	l.old = l.newCredential(n)
	l.wantText(true, "key schedule-deletion "+l.doomed+" --wait all")
	return l
}

// at makes changes at one node, without waiting for the nodes that are down.
func (l *lostChanges) at(n *testcluster.Node, commands ...string) (said string) {
	l.t.Helper()
	for _, command := range commands {
		said = l.mustRun("lockstep "+command+" --wait none --addr "+n.APIAddr, nil)
	}
	return said
}

func (l *lostChanges) newCredential(n *testcluster.Node) client.Config {
	var a kms.AccessKeyAnswer
	check(l.t, json.NewDecoder(strings.NewReader(l.at(n, "access-key create shop -o json"))).Decode(&a))
	return client.Config{AccessKeyID: a.AccessKey.AccessKeyID, SecretAccessKey: string(a.SecretAccessKey)}
}

func (l *lostChanges) writeSecret(n *testcluster.Node, times int) {
	for i := range times {
		l.at(n, fmt.Sprint("secret put kv/db n=", i))
	}
}

func (l *lostChanges) makeAt(n *testcluster.Node) {
	l.rotated = l.newCredential(n)
	l.at(n, "access-key delete shop "+l.old.AccessKeyID, "secret update kv/db --max-versions 100",
		"key cancel-deletion "+l.doomed, "alias create alias/orders "+l.key, "key allow "+l.key+" --user shop",
		"user delete intern")
	l.writeSecret(n, 5)
}

// review checks after a rejoin that safe changes are applied, and that new access waits for consent.
func (l *lostChanges) review(n *testcluster.Node) {
	t := l.t
	l.writeSecret(n, 4)
	l.wantText(true, "secret get kv/db --version 1 --field n", "first")
	l.wantText(true, "key describe "+l.doomed, "Disabled")
	l.wantText(true, "key describe alias/orders", l.key)
	use := func(c client.Config) error { return roundTrip(background(t), l.key, n.ClientWith(c), n.ClientWith(c)) }
	if use(l.rotated) == nil {
		t.Error("the new credential works without consent")
	}
	l.wantText(true, "status", "open items: 'lockstep operator open-item list'")
	said, _ := l.run("lockstep doctor", nil) // The machine may have other problems, such as a full disk.
	if t.Log(said); !strings.Contains(said, "FIRST OPEN ITEMS") {
		t.Error("doctor names no open item")
	}
	l.wantText(true, "operator open-item list", l.rotated.AccessKeyID, "intern")
	l.wantText(false, "operator open-item accept --all", "add --yes")
	l.wantText(true, "operator open-item accept --all --yes --wait all", l.rotated.AccessKeyID)
	check(t, use(l.rotated))
	if use(l.old) == nil {
		t.Error("the deleted credential works")
	}
	l.wantText(true, "operator open-item dismiss --all --yes --wait all", "intern")
	if said := l.mustRun("lockstep status", nil); strings.Contains(said, "rejoin") {
		t.Error(said)
	}
}
