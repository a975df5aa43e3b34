package operator_test

import (
	"bytes"
	"errors"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/audit/chain"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// rekeyed returns a cluster after a rekey. It has older records of many kinds, more than one transaction can
// re-encrypt.
func rekeyed(t *testing.T) *rekeying {
	c := newRekeying(t)
	for range 70 {
		c.CreateKey(c.Alice)
	}
	for _, call := range []struct {
		op      *kms.Operation
		request any
	}{
		{kms.OpCreateAlias, &kms.CreateAliasRequest{AliasName: "alias/a", TargetKeyID: c.key}},
		{kms.OpCreateGrant, &kms.CreateGrantRequest{KeyID: c.key, GranteePrincipal: "arn:aws:iam::" +
			servicetest.AliceID + ":root", Operations: []kms.GrantOperation{"Decrypt"}}},
		{kms.OpCreateUser, &kms.CreateUserRequest{Name: "u"}},
	} {
		_, err := c.Do(c.Alice, call.op, call.request)
		servicetest.Want(t, call.op.Name, err, "")
	}
	c.finish(t)
	return c
}

// finish performs a whole rekey.
func (c *rekeying) finish(t *testing.T) *ceremony.RekeyAnswer {
	t.Helper()
	made := c.begin(t, false)
	_, err := c.Do(c.Root, kms.OpRekeyFinish, finishWith(made.Shares...))
	servicetest.Want(t, "finish", err, "")
	return made
}

// bodies decrypts every live encrypted record.
func (c *rekeying) bodies(t *testing.T) map[fsm.Ref]any {
	t.Helper()
	all := map[fsm.Ref]any{}
	for _, kind := range fsm.Kinds() {
		c.State().Ascend(kind, "", func(id fsm.ID, r fsm.Record) bool {
			if ref := (fsm.Ref{Kind: kind, ID: id}); r.Term != 0 {
				body, err := c.Catalog.View().Open(ref)
				servicetest.Want(t, ref.String(), err, "")
				all[ref] = body
			}
			return true
		})
	}
	return all
}

func TestReseal(t *testing.T) {
	c := rekeyed(t)
	left := c.sealedUnder(1)
	if s := c.status(t).OldKeys; s == nil || s.Records != left || s.Of < left || left < 150 {
		t.Fatalf("%+v, %d records", s, left)
	}
	before := c.bodies(t)
	servicetest.Want(t, "reseal", c.Reseal(t.Context()), "")
	if left := c.sealedUnder(1); left != 0 || c.status(t).OldKeys.Records != 0 {
		t.Fatalf("%d records are left, %+v", left, c.status(t).OldKeys)
	}
	if !reflect.DeepEqual(c.bodies(t), before) {
		t.Error("what is in the records has changed")
	}
	proposed := c.Counts().Proposals
	servicetest.Want(t, "reseal again", c.Reseal(t.Context()), "")
	if c.Counts().Proposals != proposed {
		t.Error("it writes when nothing is left")
	}
	for _, n := range []*servicetest.Node{c.Node, c.second, c.third} {
		c.decryptsOn(t, n)
	}
	if _, err := c.Do(c.Alice, kms.OpEncrypt,
		&kms.EncryptRequest{KeyID: "alias/a", Plaintext: []byte("x")}); err != nil {
		t.Error(err)
	}
}

// TestResealCrashes stops the leader before and after each transaction. The next leader must continue, and every record
// must stay readable.
func TestResealCrashes(t *testing.T) {
	c := rekeyed(t)
	before := c.bodies(t)
	nodes, cuts := []*servicetest.Node{c.second, c.third, c.Node}, 0
	for ; c.sealedUnder(1) > 0; cuts++ {
		n, left := nodes[cuts%len(nodes)], c.sealedUnder(1)
		cut := errors.New("the power is cut")
		f := servicetest.Faults{Propose: func(*fsm.Txn) error { return cut }}
		if cuts%2 == 1 {
			f = servicetest.Faults{AfterPropose: func(*fsm.Txn) error { return cut }}
		}
		servicetest.Want(t, n.Name, n.CatchUp(t.Context()), "")
		n.SetFaults(f)
		if err := n.Reseal(t.Context()); !errors.Is(err, cut) {
			t.Fatal(err)
		}
		if now := c.sealedUnder(1); (now < left) != (cuts%2 == 1) {
			t.Fatalf("%d records were left, and now %d", left, now)
		}
		n.SetFaults(servicetest.Faults{})
		if !reflect.DeepEqual(c.bodies(t), before) {
			t.Fatal("what is in the records has changed")
		}
	}
	if cuts < 6 {
		t.Errorf("%d steps only", cuts)
	}
}

// A user's change to a record that is being re-encrypted is preserved.
func TestResealRaces(t *testing.T) {
	c := rekeyed(t)
	raced := false
	c.SetFaults(servicetest.Faults{BeforePropose: func(txn *fsm.Txn) {
		if txn.Event != "records.resealed" || raced {
			return
		}
		raced = true
		_, err := c.second.Do(c.Alice, kms.OpDisableKey, &kms.KeyRequest{KeyID: c.key})
		servicetest.Want(t, "disable", err, "")
		_, err = c.second.Do(c.Alice, kms.OpDeleteAlias, &kms.DeleteAliasRequest{AliasName: "alias/a"})
		servicetest.Want(t, "delete alias", err, "")
	}})
	servicetest.Want(t, "reseal", c.Reseal(t.Context()), "")
	if !raced || c.sealedUnder(1) != 0 {
		t.Fatalf("%d records are left", c.sealedUnder(1))
	}
	_, err := c.third.Do(c.Alice, kms.OpDecrypt, &kms.DecryptRequest{CiphertextBlob: c.ciphertext})
	servicetest.Want(t, "a key that was disabled", err, kms.CodeKeyDisabled)
	_, err = c.third.Do(c.Alice, kms.OpDescribeKey, &kms.DescribeKeyRequest{KeyID: "alias/a"})
	servicetest.Want(t, "an alias that was deleted", err, kms.CodeNotFound)
}

// A change that was decided on an older view has a lower revision than the re-encrypted record.
func TestResealRacesANodeThatIsBehind(t *testing.T) {
	c := rekeyed(t)
	servicetest.Want(t, "catching up", c.second.CatchUp(t.Context()), "")
	var delayed *fsm.Txn
	c.second.SetFaults(servicetest.Faults{Propose: func(
		txn *fsm.Txn) error {
		delayed = txn
		return errors.New("it is on its way")
	}})
	_, _ = c.second.Do(c.Alice, kms.OpDisableKey, &kms.KeyRequest{KeyID: c.key})
	// Keep only the key's guard. Depending on the key's id, the caller's records may be re-encrypted in an earlier
	// batch, which would make the change fail.
	delayed.Guards = slices.DeleteFunc(delayed.Guards, func(g fsm.Guard) bool { return g.Kind != fsm.KindKey })
	c.CreateKey(c.Alice)
	c.SetFaults(servicetest.Faults{BeforePropose: func(txn *fsm.Txn) {
		if slices.ContainsFunc(txn.Writes, func(w fsm.Write) bool { return w.ID == delayed.Writes[0].ID }) {
			c.Commit(delayed)
		}
	}})
	servicetest.Want(t, "reseal", c.Reseal(t.Context()), "")
	if _, applied := c.State().Txn(delayed.ID, delayed.Request); !applied || c.sealedUnder(1) != 0 {
		t.Fatalf("the change was applied: %v; %d records are left", applied, c.sealedUnder(1))
	}
	_, err := c.Do(c.Alice, kms.OpDecrypt, &kms.DecryptRequest{CiphertextBlob: c.ciphertext})
	servicetest.Want(t, "a key that was disabled", err, kms.CodeKeyDisabled)
}

// A record that cannot be decrypted is reported, and does not keep other records from being re-encrypted.
func TestResealBroken(t *testing.T) {
	c := rekeyed(t)
	broken := fsm.Ref{Kind: fsm.KindUsage, ID: "broken"}
	c.Commit(&fsm.Txn{ID: servicetest.NewTxnID(), Event: "test", Based: c.Now(), Writes: []fsm.Write{{Kind: broken.Kind, ID: broken.ID, Revision: 1, Term: 1, Body: []byte("x")}}})
	servicetest.Want(t, "the record", c.CatchUp(t.Context()), "")
	if err := c.Reseal(t.Context()); err == nil || !strings.Contains(err.Error(), broken.String()) {
		t.Errorf("%v", err)
	}
	if left := c.sealedUnder(1); left != 1 {
		t.Errorf("%d records are left", left)
	}
}

// The head of an audit trail that a restore invalidated does not become valid again when its record is re-encrypted.
func TestResealRestored(t *testing.T) {
	c := newRekeying(t)
	_, err := c.AuditAnchor(t.Context())
	servicetest.Want(t, "audit key", err, "")
	servicetest.Want(t, "anchor", c.AnchorAudit(t.Context(), chain.Head{Seq: 9, Time: 1}), "")
	made := c.finish(t)
	var saved bytes.Buffer
	if err := c.State().WriteSnapshot(&saved); err != nil {
		t.Fatal(err)
	}
	c.Advance(time.Hour)
	servicetest.Restore(t, c.Cluster, saved.Bytes())
	servicetest.Want(t, "a node that has the state before", c.Catalog.WaitOpened(t.Context(), math.MaxInt64),
		kms.CodeSealed)
	if err := c.UnsealWith(made.Shares...); err != nil {
		t.Fatal(err)
	}
	servicetest.Want(t, "reseal", c.Reseal(t.Context()), "")
	if a, err := c.AuditAnchor(t.Context()); err != nil || a.Seq != 0 {
		t.Errorf("the head from before the restore counts: %+v, %v", a, err)
	}
}

// TestRetire retires the keys from before a rekey. They must stay while another rekey, a tombstone or a session may
// need them, and then be removed permanently on every node.
func TestRetire(t *testing.T) {
	c := newRekeying(t)
	grant, err := c.Do(c.Alice, kms.OpCreateGrant, &kms.CreateGrantRequest{KeyID: c.key,
		GranteePrincipal: "arn:aws:iam::" + servicetest.AliceID + ":root", Operations: []kms.GrantOperation{"Encrypt"}})
	servicetest.Want(t, "grant", err, "")
	token := grant.(*kms.CreateGrantAnswer).GrantToken
	var backup bytes.Buffer
	servicetest.Want(t, "backup", c.State().WriteSnapshot(&backup), "")
	var late *fsm.Txn
	c.SetFaults(servicetest.Faults{BeforePropose: func(txn *fsm.Txn) {
		if late == nil {
			late = txn
			late.Guards = nil // Drop the guards, so that only the retired term can reject the transaction.
		}
	}, Propose: func(*fsm.Txn) error { return errors.New("it hangs") }})
	if _, err := c.Do(c.Alice, kms.OpCreateKey, &kms.CreateKeyRequest{}); err == nil {
		t.Fatal("it does not hang")
	}
	// The third node receives the upcoming keys, and then hears nothing more.
	c.SetFaults(servicetest.Faults{BeforePropose: func(txn *fsm.Txn) {
		if txn.Event == "rekey.finished" {
			c.third.Lag(true)
		}
	}})
	made := c.finish(t)
	c.SetFaults(servicetest.Faults{})

	run := func(what string, ended bool) {
		t.Helper()
		servicetest.Want(t, what, c.Reseal(t.Context()), "")
		if (c.status(t).OldKeys == nil) != ended {
			t.Fatalf("%s: %+v", what, c.status(t).OldKeys)
		}
	}
	run("records", false)
	run("before its time", false)
	c.Advance(7*24*time.Hour + time.Minute)
	run("tombstones", false)
	c.DropTombstones()
	_, err = c.Do(c.Root, kms.OpRekey, &ceremony.RekeyRequest{Shares: 3, Threshold: 2, KeyShares: made.Shares[1:]})
	servicetest.Want(t, "another rekey", err, "")
	run("another rekey", false)
	_, err = c.Do(c.Root, kms.OpRekeyCancel, &kms.Empty{})
	servicetest.Want(t, "cancel", err, "")
	cut := errors.New("the power is cut")
	c.SetFaults(servicetest.Faults{Propose: func(*fsm.Txn) error { return cut }})
	if err := c.Reseal(t.Context()); !errors.Is(err, cut) || c.status(t).OldKeys == nil {
		t.Fatal(err)
	}
	c.SetFaults(servicetest.Faults{AfterPropose: func(*fsm.Txn) error { return cut }})
	if err := c.Reseal(t.Context()); !errors.Is(err, cut) {
		t.Fatal(err)
	}
	c.SetFaults(servicetest.Faults{})
	servicetest.Want(t, "catching up", c.CatchUp(t.Context()), "")
	run("once more", true)

	c.third.Lag(false)
	for _, n := range []*servicetest.Node{c.Node, c.second, c.third} {
		servicetest.Want(t, n.Name, n.CatchUp(t.Context()), "")
		if first := n.Catalog.View().Barrier().OldestTerm(); first != 2 {
			t.Errorf("%s has the key of term %d", n.Name, first)
		}
		c.decryptsOn(t, n)
	}
	late.Based = c.Now()
	if o := c.Commit(late)[0]; o.Status != fsm.Conflict {
		t.Errorf("a late write under a retired term: %+v", o)
	}
	_, err = c.Do(c.Alice, kms.OpEncrypt, &kms.EncryptRequest{KeyID: c.key, Plaintext: []byte("x"),
		GrantTokens: []string{token}})
	servicetest.Want(t, "a grant token that has outlived its keys", err, "")

	// A backup contains the keys that were current when it was made.
	servicetest.Restore(t, c.Cluster, backup.Bytes())
	servicetest.Want(t, "a node that has the state before", c.Catalog.WaitOpened(t.Context(), math.MaxInt64),
		kms.CodeSealed)
	if err := c.UnsealWith(c.KeyShare()); err != nil {
		t.Fatal(err)
	}
	c.decryptsOn(t, c.Node)
	c.CreateKey(c.Alice)
}

// A shares-only rekey does not keep the keys from before an earlier rekey from being retired.
func TestRetireDespiteNewShares(t *testing.T) {
	c := newRekeying(t)
	_, err := c.Do(c.Alice, kms.OpCreateAlias, &kms.CreateAliasRequest{AliasName: "alias/gone", TargetKeyID: c.key})
	servicetest.Want(t, "alias", err, "")
	// The alias's tombstone keeps the old keys alive for a week.
	_, err = c.Do(c.Alice, kms.OpDeleteAlias, &kms.DeleteAliasRequest{AliasName: "alias/gone"})
	servicetest.Want(t, "no alias", err, "")
	made := c.finish(t)
	until := c.status(t).OldKeys.Until
	c.Advance(3 * 24 * time.Hour)
	again, err := c.Do(c.Root, kms.OpRekey, &ceremony.RekeyRequest{Shares: 3, Threshold: 2, SharesOnly: true, KeyShares: made.Shares[1:]})
	servicetest.Want(t, "a rekey of the shares only", err, "")
	_, err = c.Do(c.Root, kms.OpRekeyFinish, finishWith(again.(*ceremony.RekeyAnswer).Shares[:2]...))
	servicetest.Want(t, "its end", err, "")
	if now := c.status(t).OldKeys.Until; now.After(until) {
		t.Errorf("the old keys stay until %v, not %v", now, until)
	}
}
