package keys_test

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func operationsOf(uses []kms.UseEntry) (all []string) {
	for _, u := range uses {
		all = append(all, u.Operation)
	}
	slices.Sort(all)
	return all
}

// usageRecord returns the decrypted usage record of a key, or nil if there is none.
func usageRecord(t testing.TB, w *servicetest.World, n *servicetest.Node, key string) *kms.Usage {
	t.Helper()
	k := servicetest.KeyOn(t, n, key)
	u, _, err := n.Catalog.View().Usage(k)
	if err != nil {
		t.Fatal(err)
	}
	return u
}

// TestLastUsageIsTheClusters checks that every node reports the uses known to all nodes and to the stored records, and
// counts the nodes that did not respond.
func TestLastUsageIsTheClusters(t *testing.T) {
	p := servicetest.NewPair(t)
	key := p.CreateKey(p.Alice)
	if got := servicetest.LastUsage(t, p.Node, p.Alice, key); got.LastUse != nil || len(got.Operations) != 0 ||
		len(got.RecentCallers) != 0 || got.SilentNodes != 0 {
		t.Errorf("a key that was never used: %+v", got)
	}
	ciphertext := p.Encrypt(t, p.Alice, key, servicetest.Message, nil)
	third := p.Cluster.Node(servicetest.TwoRegions)
	// The record has the encryption, the second node the decryption, and the third node a data key.
	if err := p.WriteUsage(t.Context()); err != nil {
		t.Fatal(err)
	}
	p.On(t, kms.OpDecrypt, &kms.DecryptRequest{CiphertextBlob: ciphertext})
	_, err := third.Do(p.Alice, kms.OpGenerateDataKey,
		&kms.GenerateDataKeyRequest{KeyID: key, KeySpec: kms.DataKeyAES256})
	servicetest.Want(t, "data key", err, "")
	all := []string{"Decrypt", "Encrypt", "GenerateDataKey"}
	var first *kms.KeyLastUsageAnswer
	for _, n := range []*servicetest.Node{p.Node, p.Second, third} {
		got := servicetest.LastUsage(t, n, p.Alice, key)
		if first == nil {
			first = got
		}
		if !slices.Equal(operationsOf(got.Operations), all) || got.LastUse == nil || !reflect.DeepEqual(got, first) {
			t.Errorf("%s: %+v", n.Name, got)
		}
		if len(got.RecentCallers) != 1 ||
			got.RecentCallers[0].PrincipalARN != "arn:aws:iam::"+servicetest.AliceID+":root" {
			t.Errorf("%s: the callers are %+v", n.Name, got.RecentCallers)
		}
		if u := got.LastUse; u.EventID == "" || u.RequestID == "" || u.At.IsZero() {
			t.Errorf("%s: %+v", n.Name, u)
		}
	}
	third.Catalog.Seal()
	got := servicetest.LastUsage(t, p.Node, p.Alice, key)
	if got.SilentNodes != 1 || !slices.Equal(operationsOf(got.Operations), all[:2]) {
		t.Errorf("while a node is sealed: %+v", got)
	}
	_, err = p.Do(p.Bob, kms.OpGetKeyLastUsage, &kms.KeyRequest{KeyID: key})
	if err == nil {
		t.Error("another tenant is told")
	}
}

// TestLastUsageNamesTheAuditRecord checks that a use has the event id of its audit record.
func TestLastUsageNamesTheAuditRecord(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	key := w.CreateKey(w.Alice)
	w.Encrypt(t, w.Alice, key, servicetest.Message, nil)
	records := w.Records()
	if got := servicetest.LastUsage(t, w.Node, w.Alice, key).LastUse; got == nil ||
		got.EventID != records[len(records)-1]["eventID"] {
		t.Errorf("the last use is %+v, the record %v", got, records[len(records)-1])
	}
}

// TestWhatIsNoUse checks that dry runs, failures and operations that do not use the key material are not counted as
// uses.
func TestWhatIsNoUse(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	key, signing, off := w.CreateKey(w.Alice), w.NewKey(t, w.Alice, servicetest.SigningKey).KeyID, w.CreateKey(w.Alice)
	ciphertext := w.Encrypt(t, w.Alice, off, servicetest.Message, nil)
	w.Must(t, w.Alice, kms.OpDisableKey, &kms.KeyRequest{KeyID: off})
	for _, row := range []struct {
		op      *kms.Operation
		request any
		code    kms.Code
	}{
		{kms.OpEncrypt, &kms.EncryptRequest{KeyID: key, Plaintext: []byte("p"), DryRun: true}, kms.CodeDryRun},
		{kms.OpGenerateDataKey, &kms.GenerateDataKeyRequest{KeyID: key, KeySpec: kms.DataKeyAES256, DryRun: true}, kms.CodeDryRun},
		{kms.OpSign, &kms.SignRequest{KeyID: signing, Message: []byte("m"), SigningAlgorithm: kms.ECDSASHA256, DryRun: true}, kms.CodeDryRun},
		{kms.OpSign, &kms.SignRequest{KeyID: signing, Message: []byte("m"), SigningAlgorithm: kms.ECDSASHA384}, "*"},
		{kms.OpVerify, &kms.VerifyRequest{KeyID: signing, Message: []byte("m"), Signature: []byte("s"), SigningAlgorithm: kms.ECDSASHA256}, "*"},
		{kms.OpDecrypt, &kms.DecryptRequest{KeyID: key, CiphertextBlob: ciphertext}, "*"},
		{kms.OpDecrypt, &kms.DecryptRequest{CiphertextBlob: servicetest.WithKeyID(t, ciphertext, key)}, "*"},
		// The source key is disabled.
		{kms.OpReEncrypt, &kms.ReEncryptRequest{KeyID: key, CiphertextBlob: ciphertext}, "*"},
		{kms.OpEncrypt, &kms.EncryptRequest{KeyID: signing, Plaintext: []byte("p")}, "*"},
		{kms.OpGetPublicKey, &kms.GetPublicKeyRequest{KeyID: signing}, ""},
		{kms.OpDescribeKey, &kms.DescribeKeyRequest{KeyID: key}, ""},
		{kms.OpRotateKeyOnDemand, &kms.KeyRequest{KeyID: key}, ""},
	} {
		if _, err := w.Do(w.Alice, row.op, row.request); row.code == "*" && err == nil || row.code != "*" &&
			kms.CodeOf(err) != row.code {
			t.Fatalf("%s: %v", row.op.Name, err)
		}
		for _, id := range []string{key, signing} {
			if got := servicetest.LastUsage(t, w.Node, w.Alice, id); got.LastUse != nil || len(got.RecentCallers) != 0 {
				t.Errorf("%s counts as a use: %+v", row.op.Name, got.LastUse)
			}
		}
	}
	if got := servicetest.LastUsage(t, w.Node, w.Alice, off); !slices.Equal(operationsOf(got.Operations),
		[]string{"Encrypt"}) {
		t.Errorf("the disabled key: %+v", got.Operations)
	}
}

// TestReEncryptionUsesBothKeys checks that re-encryption counts as a use of both keys.
func TestReEncryptionUsesBothKeys(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	from, to := w.CreateKey(w.Alice), w.CreateKey(w.Alice)
	ciphertext := w.Encrypt(t, w.Alice, from, servicetest.Message, nil)
	w.Must(t, w.Alice, kms.OpReEncrypt, &kms.ReEncryptRequest{KeyID: to, CiphertextBlob: ciphertext})
	if got := operationsOf(servicetest.LastUsage(t, w.Node, w.Alice, from).Operations); !slices.Equal(got,
		[]string{"Encrypt", "ReEncrypt"}) {
		t.Errorf("the source: %v", got)
	}
	if got := operationsOf(servicetest.LastUsage(t, w.Node, w.Alice, to).Operations); !slices.Equal(got,
		[]string{"ReEncrypt"}) {
		t.Errorf("the destination: %v", got)
	}
}

// TestWriteUsage checks that uses are written in batches of 16 keys, each change once, and that new nodes see them.
func TestWriteUsage(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	keys := make([]string, 40)
	for i := range keys {
		keys[i] = w.CreateKey(w.Alice)
		w.Encrypt(t, w.Alice, keys[i], servicetest.Message, nil)
	}
	if u := usageRecord(t, w.World, w.Node, keys[0]); u != nil {
		t.Errorf("a use is written at once: %+v", u)
	}
	var sizes []int
	w.SetFaults(servicetest.Faults{BeforePropose: func(txn *fsm.Txn) {
		if txn.Event == "key.usage_noted" {
			sizes = append(sizes, len(txn.Writes))
		}
	}})
	for range 2 {
		if err := w.WriteUsage(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if !slices.Equal(sizes, []int{16, 16, 8}) {
		t.Errorf("transactions of %v records", sizes)
	}
	before := servicetest.LastUsage(t, w.Node, w.Alice, keys[3])
	w.Catalog.Seal() // Sealing discards the uses in memory.
	w.Unseal()
	fresh := w.Cluster.Node(servicetest.Options{})
	for _, n := range []*servicetest.Node{w.Node, fresh} {
		if got := servicetest.LastUsage(t, n, w.Alice, keys[3]); !reflect.DeepEqual(got, before) {
			t.Errorf("%s: %+v, before: %+v", n.Name, got, before)
		}
		for _, key := range keys {
			if u := usageRecord(t, w.World, n, key); u == nil || len(u.Operations) != 1 ||
				u.Operations[0].Operation != "Encrypt" {
				t.Errorf("%s, %s: %+v", n.Name, key, u)
			}
		}
	}
}

// TestWriteUsageEndsUnderLoad checks that writing finishes even if the keys are in constant use, and writes each key
// once.
func TestWriteUsageEndsUnderLoad(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	const n = 64
	var keys []*catalog.Key
	for range n {
		keys = append(keys, servicetest.KeyOn(t, w.Node, w.CreateKey(w.Alice)))
	}
	at := w.State().LogTime()
	use := func() {
		at += 10_000
		for _, k := range keys {
			k.NoteUse("Encrypt", at, "arn:aws:iam::"+servicetest.AliceID+":root", "r", [16]byte{1})
		}
	}
	use()
	proposals := 0
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	w.SetFaults(servicetest.Faults{BeforePropose: func(txn *fsm.Txn) {
		if txn.Event != "key.usage_noted" {
			return
		}
		if use(); proposals == 10*n/16 {
			cancel() // The writing would otherwise never end.
		}
		proposals++
	}})
	if err := w.WriteUsage(ctx); err != nil || proposals != n/16 {
		t.Errorf("%d transactions for %d keys: %v", proposals, n, err)
	}
}

// TestWriteUsageConflicts checks that the write is planned again if a key or its record changed concurrently, that a
// failed write loses nothing, and that a concurrently destroyed key gets no record.
func TestWriteUsageConflicts(t *testing.T) {
	for name, row := range map[string]struct {
		meanwhile func(t *testing.T, p *servicetest.Pair, key string)
		fail      bool
		want      []string // operations in the record
	}{
		"nothing": {func(*testing.T, *servicetest.Pair, string) {}, false, []string{"Encrypt"}},
		"the key changes": {func(t *testing.T, p *servicetest.Pair, key string) { p.TouchKey(t, key) }, false,
			[]string{"Encrypt"}},
		"another node writes": {func(t *testing.T, p *servicetest.Pair, _ string) { writeUsageOn(t, p.Second) }, false,
			[]string{"Decrypt", "Encrypt"}},
		"the proposal fails": {func(*testing.T, *servicetest.Pair, string) {}, true, nil},
		"the key is destroyed": {func(t *testing.T, p *servicetest.Pair, key string) {
			p.ScheduleDeletion(t, key, 7)
			p.Advance(8 * servicetest.Day)
			p.MustRunDue(t, p.Second)
		}, false, nil},
		"a deletion is planned": {func(t *testing.T, p *servicetest.Pair, key string) { p.ScheduleDeletion(t, key, 7) },
			false, []string{"Decrypt", "Encrypt"}},
	} {
		t.Run(name, func(t *testing.T) {
			p := servicetest.NewPair(t)
			before := recordsOfUsers(t, p)
			key := p.CreateKey(p.Alice)
			ciphertext := p.Encrypt(t, p.Alice, key, servicetest.Message, nil)
			if name != "nothing" {
				p.On(t, kms.OpDecrypt, &kms.DecryptRequest{CiphertextBlob: ciphertext})
			}
			var once sync.Once
			fault := servicetest.Faults{BeforePropose: func(txn *fsm.Txn) {
				if txn.Event == "key.usage_noted" {
					once.Do(func() { row.meanwhile(t, p, key) })
				}
			}}
			if row.fail {
				fault.Propose = func(*fsm.Txn) error { return kms.Errorf(kms.CodeNoQuorum, "The test has no leader.") }
			}
			p.SetFaults(fault)
			err := p.WriteUsage(t.Context())
			p.SetFaults(servicetest.Faults{})
			if row.fail {
				servicetest.Want(t, "write", err, kms.CodeNoQuorum)
				if usageRecord(t, p.World, p.Node, key) != nil {
					t.Fatal("it was written")
				}
				writeUsageOn(t, p.Node) // The retry shows that nothing was lost.
				row.want = []string{"Encrypt"}
			} else {
				servicetest.Want(t, "write", err, "")
			}
			if servicetest.KeyOn(t, p.Node, key) == nil {
				if after := liveRecords(p.State()); !reflect.DeepEqual(after, before) {
					t.Errorf("%d records are left, there were %d", len(after), len(before))
				}
				return
			}
			u := usageRecord(t, p.World, p.Node, key)
			if u == nil {
				t.Fatal("nothing was written")
			}
			var got []string
			for _, one := range u.Operations {
				got = append(got, one.Operation)
			}
			if !slices.Equal(got, row.want) {
				t.Errorf("the record has %v, want %v", got, row.want)
			}
		})
	}
}

func writeUsageOn(t testing.TB, n *servicetest.Node) {
	t.Helper()
	if err := n.WriteUsage(t.Context()); err != nil {
		t.Fatalf("writing usage on %s: %v", n.Name, err)
	}
}

// TestUnreadableUsage checks that an unreadable usage record loses only its own data. Its key can still be used,
// described and deleted, the uses of other keys are written, and the next write repairs the record.
func TestUnreadableUsage(t *testing.T) {
	p := servicetest.NewPair(t)
	keys := []string{p.CreateKey(p.Alice), p.CreateKey(p.Alice), p.CreateKey(p.Alice)}
	for _, key := range keys {
		p.Encrypt(t, p.Alice, key, servicetest.Message, nil)
	}
	writeUsageOn(t, p.Node)
	damage := func(key string) {
		t.Helper()
		v := p.Catalog.View()
		write, err := v.Put(v.IDs().Usage(servicetest.AliceScope, key),
			&kms.Usage{Schema: 1, Scope: servicetest.AliceScope, KeyID: key})
		if err != nil {
			t.Fatal(err)
		}
		write.Body[len(write.Body)-1] ^= 1
		if o := p.Commit(&fsm.Txn{ID: servicetest.NewTxnID(), Event: "test.damaged", Based: p.State().LogTime(), Writes: []fsm.Write{write}}); o[0].Status != fsm.Applied {
			t.Fatal(o[0].Status)
		}
		servicetest.KeyOn(t, p.Node, key)
		if _, err := p.Catalog.View().Open(v.IDs().Usage(servicetest.AliceScope,
			key)); kms.CodeOf(err) != kms.CodeUnavailable {
			t.Fatalf("the record is not damaged: %v", err)
		}
	}
	damage(keys[0])
	damage(keys[1])
	p.DescribeAs(t, p.Alice, keys[0])
	servicetest.LastUsage(t, p.Second, p.Alice, keys[0])
	for _, key := range keys {
		p.On(t, kms.OpGenerateDataKey, &kms.GenerateDataKeyRequest{KeyID: key, KeySpec: kms.DataKeyAES256})
	}
	p.ScheduleDeletion(t, keys[1], 7)
	writeUsageOn(t, p.Second)
	for i, key := range keys {
		u := usageRecord(t, p.World, p.Node, key)
		if u == nil || !slices.ContainsFunc(u.Operations, func(one kms.KeyUse) bool { return one.Operation == "GenerateDataKey" }) {
			t.Errorf("key %d: the record has %+v", i, u)
		}
	}
	p.Advance(8 * servicetest.Day)
	p.MustRunDue(t)
	wantGone(t, p.World, keys[1], nil)
}

// TestCallersAreTheLatest checks that a key reports its latest 16 callers, whichever nodes they called.
func TestCallersAreTheLatest(t *testing.T) {
	p := servicetest.NewPair(t)
	key := p.CreateKey(p.Alice)
	at := p.State().LogTime()
	p.Advance(time.Minute + 30*time.Second) // Move log time past all the calls.
	for i := range 40 {
		n := []*servicetest.Node{p.Node, p.Second}[i%2]
		servicetest.KeyOn(t, n, key).NoteUse("Encrypt", at+int64(i)*2000,
			fmt.Sprintf("arn:aws:iam::%s:user/%d", servicetest.AliceID, i), "r", [16]byte{byte(i)})
		if i == 20 {
			writeUsageOn(t, p.Node)
		}
	}
	writeUsageOn(t, p.Second)
	got := servicetest.LastUsage(t, p.Node, p.Alice, key).RecentCallers
	if len(got) != kms.MaxCallers {
		t.Fatalf("%d callers", len(got))
	}
	for i, u := range got {
		if want := fmt.Sprintf("arn:aws:iam::%s:user/%d", servicetest.AliceID, 39-i); u.PrincipalARN != want {
			t.Errorf("caller %d is %s, want %s", i, u.PrincipalARN, want)
		}
	}
}

// recordsOfUsers writes the usage of the access keys, and returns the records that exist afterwards.
func recordsOfUsers(t *testing.T, p *servicetest.Pair) map[string]bool {
	t.Helper()
	for _, who := range []servicetest.Credentials{p.Alice, p.Root} {
		p.Must(t, who, kms.OpGetCallerIdentity, &kms.Empty{})
	}
	writeUsageOn(t, p.Node)
	return liveRecords(p.State())
}

// TestUsageOfAKeyThatGoes checks that a key that is destroyed while its usage is being written gets no usage record.
func TestUsageOfAKeyThatGoes(t *testing.T) {
	p := servicetest.NewPair(t)
	before := recordsOfUsers(t, p)
	key := p.CreateKey(p.Alice)
	p.ScheduleDeletion(t, key, 7)
	p.Advance(8 * servicetest.Day)
	servicetest.KeyOn(t, p.Node, key).NoteUse("Encrypt", p.State().LogTime(),
		"arn:aws:iam::"+servicetest.AliceID+":root", "r", [16]byte{1})
	var once sync.Once
	p.SetFaults(servicetest.Faults{BeforePropose: func(*fsm.Txn) { once.Do(func() { p.MustRunDue(t, p.Second) }) }})
	writeUsageOn(t, p.Node)
	if after := liveRecords(p.State()); !reflect.DeepEqual(after, before) {
		t.Errorf("%d records are left, there were %d", len(after), len(before))
	}
}

// TestUsageWrittenByTwoNodes checks that two nodes that write a key's usage at the same time lose nothing, whichever
// node decided first.
func TestUsageWrittenByTwoNodes(t *testing.T) {
	p := servicetest.NewPair(t)
	key := p.CreateKey(p.Alice)
	ciphertext := p.Encrypt(t, p.Alice, key, servicetest.Message, nil)
	p.On(t, kms.OpDecrypt, &kms.DecryptRequest{CiphertextBlob: ciphertext})
	decided, commit, done := make(chan struct{}), make(chan struct{}), make(chan error)
	var first, second sync.Once
	p.Second.SetFaults(servicetest.Faults{BeforePropose: func(
		*fsm.Txn) {
		first.Do(func() { close(decided); <-commit })
	}})
	go func() { done <- p.Second.WriteUsage(t.Context()) }()
	<-decided
	p.CreateKey(p.Alice) // Advance the log, so that the next decision has a higher revision.
	p.SetFaults(servicetest.Faults{BeforePropose: func(*fsm.Txn) {
		second.Do(func() {
			close(commit)
			if err := <-done; err != nil {
				t.Error(err)
			}
		})
	}})
	writeUsageOn(t, p.Node)
	if u := usageRecord(t, p.World, p.Node, key); u == nil || len(u.Operations) != 2 {
		t.Errorf("the record has %+v", u)
	}
}

// TestUseIsNeverInTheFuture checks that a node with a fast clock never reports a use in the future, either locally or
// to other nodes.
func TestUseIsNeverInTheFuture(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	ahead := w.Cluster.Node(servicetest.Options{Now: func() time.Time { return kms.Time(servicetest.Epoch).AddDate(10, 0, 0) }})
	key := w.CreateKey(w.Alice)
	caughtUp(t, ahead)
	if _, err := ahead.Do(w.Alice, kms.OpEncrypt, &kms.EncryptRequest{KeyID: key, Plaintext: []byte("x")}); err != nil {
		t.Fatal(err)
	}
	writeUsageOn(t, ahead)
	for _, n := range []*servicetest.Node{w.Node, ahead} {
		if u := servicetest.LastUsage(t, n, w.Alice, key); u.LastUse == nil || u.LastUse.At.After(kms.Time(w.Now())) {
			t.Errorf("%s: %+v, log time %s", n.Name, u.LastUse, kms.Time(w.Now()))
		}
	}
}
