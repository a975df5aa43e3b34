//go:build long

package integration

import (
	"context"
	"path/filepath"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/kms"
)

// TestSuspendAfterUpgrade follows a user's sessions from release 4 to level 5. Release 4 rejects a session with an
// origin, so none has one before that level, and a suspension must say that it misses some.
func TestSuspendAfterUpgrade(t *testing.T) {
	t.Parallel()
	now := testcluster.Binary(t)
	r := rekeyingOf(t, testcluster.Options{Processes: true, Binary: testcluster.Release(t, testcluster.Release4)})
	c := r.c
	w := &world{author: &author{t: t, c: c}, account: c.Nodes[0].Config.OperatorAccountID}
	w.Callers = map[string]caller{"root": basic(c.AccessKeyID, c.SecretAccessKey)}
	key := (&identityFixture{c: c}).newUser(t, c.Client(), "ann", allowsAll)
	ann := client.Config{AccessKeyID: key.AccessKey.AccessKeyID, SecretAccessKey: string(key.SecretAccessKey)}
	for _, role := range []string{"first", "second"} {
		w.do("root", "POST /v1/roles", `{"name":%s,"assume_role_policy_document":%s}`, role,
			trusting("sts:AssumeRole", `{"AWS":"`+w.arn("root")+`"}`))
		w.do("root", "POST /v1/roles/"+role+"/put-role-policy", `{"policy_name":"all","policy_document":%s}`, allowsAll)
	}
	assume := func(n *testcluster.Node, as client.Config, role string) client.Config {
		s, err := n.ClientWith(as).AssumeRole(background(t),
			&kms.AssumeRoleRequest{RoleARN: w.arn("role/" + role), RoleSessionName: "test"})
		check(t, err)
		return client.Config{SessionToken: string(s.SessionToken)}
	}
	want := func(code kms.Code, all ...client.Config) {
		t.Helper()
		for i, as := range all {
			for _, n := range c.Nodes {
				if _, err := n.ClientWith(as).GetCallerIdentity(background(t)); kms.CodeOf(err) != code {
					t.Errorf("credential %d at %s: %v, want %q", i, n.Name, err, code)
				}
			}
		}
	}
	upgrade := func(n *testcluster.Node) {
		check(t, n.Stop())
		n.Binary = now
		n.Start()
		n.Unseal()
		n.WaitServing()
		c.Leader()
	}

	upgrade(c.Nodes[0])
	traced, untraced := []client.Config{ann}, []client.Config{}
	for _, n := range c.Nodes[:2] { // one node of each release
		own, err := n.ClientWith(ann).GetSessionToken(background(t), &kms.GetSessionTokenRequest{})
		check(t, err)
		first := assume(n, ann, "first")
		traced = append(traced, client.Config{SessionToken: string(own.SessionToken)}, first)
		untraced = append(untraced, assume(n, first, "second"))
	}
	const suspend = "access suspend ann --yes --wait all"
	r.wantText(false, suspend+" --addr "+c.Nodes[0].APIAddr, "Nothing was suspended", "every node on release 5")
	r.wantText(false, suspend+" --addr "+c.Nodes[1].APIAddr, "nothing at this path", "older release")
	want("", append(untraced, traced...)...)

	upgrade(c.Nodes[1])
	upgrade(c.Nodes[2])
	r.takeLevel()
	leader := c.Leader()
	traced = append(traced, assume(leader, assume(leader, ann, "first"), "second"))
	want("", traced...)
	r.wantText(true, suspend, "Not traced", "level 5", "role revoke-sessions")
	want(kms.CodeUnauthenticated, traced...)
	want("", untraced...)
	r.wantText(true, "role revoke-sessions second --wait all")
	want(kms.CodeUnauthenticated, untraced...)
}

// TestNewestWorldIsRestored restores the data of every level into an empty node, including suspensions and claim tags.
func TestNewestWorldIsRestored(t *testing.T) {
	t.Parallel()
	w := startNewestWorld(t)
	o, n, file := operator{t: t, c: w.c}, w.c.Nodes[0], filepath.Join(t.TempDir(), "backup")
	o.must(nil, "operator", "snapshot", "save", file)
	check(t, n.Stop())
	n.Wipe()
	n.Start()
	w.c.Eventually(30*time.Second, "the restore", func(context.Context) error {
		if problem, err := o.run(nil, "operator", "snapshot", "restore", file, "--yes"); err != nil {
			return notYet("%s", problem)
		}
		return nil
	})
	w.c.Unseal()
	w.withoutSessions().askAgain(t, w.c, n)
}
