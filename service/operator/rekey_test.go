package operator_test

import (
	"context"
	"crypto/rand"
	"crypto/rsa"
	"encoding/base64"
	"errors"
	"io"
	"log/slog"
	"math/big"
	"slices"
	"strings"
	"testing"
	"time"

	"filippo.io/age"
	"filippo.io/age/armor"
	"golang.org/x/crypto/ssh"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// rekeying is a three-node cluster whose shares are being replaced, with a ciphertext from before the rekey.
type rekeying struct {
	*world
	second, third *servicetest.Node
	key           string
	ciphertext    []byte
}

func newRekeying(t *testing.T) *rekeying {
	t.Helper()
	w := newWorld(t, servicetest.Options{})
	c := &rekeying{world: w, second: w.Cluster.Node(servicetest.Options{}),
		third: w.Cluster.Node(servicetest.Options{}), key: w.CreateKey(w.Alice)}
	c.ciphertext = w.Encrypt(t, w.Alice, c.key, "before", nil)
	return c
}

// begin starts a rekey to 2 of 3 shares.
func (c *rekeying) begin(t *testing.T, sharesOnly bool) *ceremony.RekeyAnswer {
	t.Helper()
	answer, err := c.Do(c.Root, kms.OpRekey, &ceremony.RekeyRequest{Shares: 3, Threshold: 2, SharesOnly: sharesOnly, KeyShares: []kms.SensitiveString{c.KeyShare()}})
	servicetest.Want(t, "rekey", err, "")
	return answer.(*ceremony.RekeyAnswer)
}

func (c *rekeying) status(t *testing.T) *ceremony.RekeyStatusAnswer {
	t.Helper()
	answer, err := c.Do(c.Root, kms.OpRekeyStatus, &kms.Empty{})
	servicetest.Want(t, "status", err, "")
	return answer.(*ceremony.RekeyStatusAnswer)
}

// sealedUnder returns the number of live records that are encrypted under a keyring term.
func (c *rekeying) sealedUnder(term uint32) uint64 {
	below, _ := c.State().SealedBefore(term)
	with, _ := c.State().SealedBefore(term + 1)
	return with - below
}

func finishWith(shares ...kms.SensitiveString) *ceremony.KeySharesRequest {
	return &ceremony.KeySharesRequest{KeyShares: shares}
}

// decryptsOn checks that a node can decrypt the ciphertext from before the rekey.
func (c *rekeying) decryptsOn(t *testing.T, n *servicetest.Node) {
	t.Helper()
	answer, err := n.Do(c.Alice, kms.OpDecrypt, &kms.DecryptRequest{CiphertextBlob: c.ciphertext})
	servicetest.Want(t, n.Name, err, "")
	if got := string(answer.(*kms.DecryptAnswer).Plaintext); got != "before" {
		t.Fatalf("%s: %q", n.Name, got)
	}
}

func TestRekeyWaitsForAStandbySite(t *testing.T) {
	w := newWorld(t, servicetest.Options{Sites: &servicetest.Sites{Others: []*servicetest.Site{{Name: "b"}}}})
	made := (&rekeying{world: w}).begin(t, true)
	finish := func(what string, b kms.Site, want kms.Code) {
		t.Helper()
		b.Name, b.Nodes = "b", []string{"b1"}
		w.SetFaults(servicetest.Faults{Sites: &kms.SitesAnswer{Sites: []kms.Site{b}}})
		_, err := w.Do(w.Root, kms.OpRekeyFinish, finishWith(made.Shares...))
		servicetest.Want(t, what, err, want)
	}
	finish("away", kms.Site{Away: true}, kms.CodeConflict)
	finish("not heard since the election", kms.Site{BehindEntries: -1}, kms.CodeConflict)
	finish("present", kms.Site{}, "")
}

func TestRekey(t *testing.T) {
	c := newRekeying(t)
	made := c.begin(t, false)
	if len(made.Shares) != 3 || made.Threshold != 2 || made.RekeyID == "" {
		t.Fatalf("%d shares, threshold %d, id %q", len(made.Shares), made.Threshold, made.RekeyID)
	}
	if s := c.status(t); s.Threshold != 1 || s.Pending == nil || s.Pending.RekeyID != made.RekeyID || len(s.Pending.Missing) != 3 || len(s.Pending.Proven) != 0 {
		t.Fatalf("%+v", s)
	}
	if err := c.Cluster.Node(servicetest.Options{Sealed: true}).UnsealWith(c.KeyShare()); err != nil {
		t.Fatalf("the old share does not unseal while the rekey is under way: %v", err)
	}
	answer, err := c.Do(c.Root, kms.OpRekeyProve, finishWith(made.Shares[2]))
	servicetest.Want(t, "prove", err, "")
	if p := answer.(*ceremony.RekeyStatusAnswer).Pending; !slices.Equal(p.Proven, []int{3}) || !slices.Equal(p.Missing, []int{1, 2}) {
		t.Fatalf("%+v", p)
	}
	answer, err = c.Do(c.Root, kms.OpRekeyFinish, finishWith(made.Shares[0], made.Shares[2]))
	servicetest.Want(t, "finish", err, "")
	if f := answer.(*ceremony.RekeyFinishAnswer); f.Threshold != 2 || f.Shares != 3 || !slices.Equal(f.Missing, []int{2}) || f.Missed != nil {
		t.Fatalf("%+v", f)
	}
	if s := c.status(t); s.Pending != nil || s.Threshold != 2 || s.Shares != 3 {
		t.Fatalf("%+v", s)
	}

	// Members that were unsealed keep working, also with data written after the rekey.
	after := c.Encrypt(t, c.Alice, c.CreateKey(c.Alice), "after", nil)
	for _, n := range []*servicetest.Node{c.Node, c.second, c.third} {
		c.decryptsOn(t, n)
		_, err := n.Do(c.Alice, kms.OpDecrypt, &kms.DecryptRequest{CiphertextBlob: after})
		servicetest.Want(t, n.Name+", a key of the new term", err, "")
	}
	if c.sealedUnder(2) == 0 {
		t.Error("nothing is sealed under the new term")
	}

	// A node that starts needs the new shares.
	n := c.Cluster.Node(servicetest.Options{Sealed: true})
	if err := n.UnsealWith(c.KeyShare()); kms.CodeOf(err) != kms.CodeShareSuperseded {
		t.Errorf("an old share: %v", err)
	}
	if err := n.UnsealWith(made.Shares[1:]...); err != nil {
		t.Fatal(err)
	}
	c.decryptsOn(t, n)
	for _, line := range []string{string(c.Lines()), string(c.second.Lines())} {
		for _, s := range append(made.Shares, c.KeyShare()) {
			if strings.Contains(line, string(s)) {
				t.Fatal("a share is on the audit trail")
			}
		}
	}
}

// A shares-only rekey needs nothing from the members, because they already have the root key.
func TestRekeySharesOnly(t *testing.T) {
	c := newRekeying(t)
	made := c.begin(t, true)
	c.second.SetFaults(servicetest.Faults{IgnoreMembers: true})
	c.third.SetFaults(servicetest.Faults{IgnoreMembers: true, Unhealthy: true})
	answer, err := c.Do(c.Root, kms.OpRekeyFinish, finishWith(made.Shares...))
	servicetest.Want(t, "finish", err, "")
	if f := answer.(*ceremony.RekeyFinishAnswer); f.Missed != nil {
		t.Errorf("%v are to be unsealed", f.Missed)
	}
	for _, n := range []*servicetest.Node{c.Node, c.second, c.third} {
		c.decryptsOn(t, n)
	}
	n := c.Cluster.Node(servicetest.Options{Sealed: true})
	if err := n.UnsealWith(c.KeyShare()); kms.CodeOf(err) != kms.CodeShareSuperseded {
		t.Errorf("an old share: %v", err)
	}
	if err := n.UnsealWith(made.Shares[:2]...); err != nil {
		t.Fatal(err)
	}
	if c.sealedUnder(2) != 0 {
		t.Error("there is another term")
	}
}

func TestRekeyRefusals(t *testing.T) {
	c := newRekeying(t)
	old := []kms.SensitiveString{c.KeyShare()}
	refused := func(what string, op *kms.Operation, request any, code kms.Code) {
		t.Helper()
		_, err := c.Do(c.Root, op, request)
		servicetest.Want(t, what, err, code)
	}
	refused("finish without a rekey", kms.OpRekeyFinish, finishWith(old...), kms.CodeNotFound)
	refused("cancel without a rekey", kms.OpRekeyCancel, &kms.Empty{}, kms.CodeNotFound)
	refused("3 of 2", kms.OpRekey, &ceremony.RekeyRequest{Shares: 2, Threshold: 3, KeyShares: old}, kms.CodeValidation)
	refused("no shares", kms.OpRekey, &ceremony.RekeyRequest{Shares: 3, Threshold: 2}, kms.CodeValidation)
	refused("no share", kms.OpRekey, &ceremony.RekeyRequest{Shares: 3, Threshold: 2, KeyShares: []kms.SensitiveString{"lockstep1x"}}, kms.CodeInvalidShare)
	made := c.begin(t, false)
	refused("another rekey", kms.OpRekey, &ceremony.RekeyRequest{Shares: 3, Threshold: 2, KeyShares: old}, kms.CodeConflict)
	refused("old shares", kms.OpRekeyFinish, finishWith(old...), kms.CodeShareSuperseded)
	refused("old shares", kms.OpRekeyProve, finishWith(old...), kms.CodeShareSuperseded)
	refused("one of two", kms.OpRekeyFinish, finishWith(made.Shares[0]), kms.CodeValidation)
	refused("one twice", kms.OpRekeyFinish, finishWith(made.Shares[0], made.Shares[0]), kms.CodeShareDuplicate)
	_, err := c.Do(c.Alice, kms.OpRekeyStatus, &kms.Empty{})
	servicetest.Want(t, "a tenant", err, kms.CodeAccessDenied)

	_, err = c.Do(c.Root, kms.OpRekeyCancel, &kms.Empty{})
	servicetest.Want(t, "cancel", err, "")
	refused("a cancelled rekey", kms.OpRekeyFinish, finishWith(made.Shares...), kms.CodeNotFound)
	c.begin(t, false)
	refused("shares of a cancelled rekey", kms.OpRekeyFinish, finishWith(made.Shares...), kms.CodeShareSuperseded)
}

// A member that did not get the new keys seals itself when it learns of the rekey. A member that is up but does not
// accept the keys blocks the rekey.
func TestRekeyWithoutAMember(t *testing.T) {
	c := newRekeying(t)
	made := c.begin(t, false)
	c.third.SetFaults(servicetest.Faults{IgnoreMembers: true})
	_, err := c.Do(c.Root, kms.OpRekeyFinish, finishWith(made.Shares...))
	servicetest.Want(t, "a member that is well does not take the keys", err, kms.CodeUnavailable)
	if !strings.Contains(err.Error(), "node-3") || c.status(t).Pending == nil {
		t.Fatalf("%v", err)
	}
	c.third.SetFaults(servicetest.Faults{IgnoreMembers: true, Unhealthy: true})
	answer, err := c.Do(c.Root, kms.OpRekeyFinish, finishWith(made.Shares...))
	servicetest.Want(t, "a member cannot be reached", err, "")
	if f := answer.(*ceremony.RekeyFinishAnswer); !slices.Equal(f.Missed, []string{"node-3"}) {
		t.Fatalf("%+v", f)
	}
	c.decryptsOn(t, c.second)
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	if err := c.third.Catalog.WaitOpened(ctx, c.State().Index()); kms.CodeOf(err) != kms.CodeSealed {
		t.Fatalf("the member without the keys: %v", err)
	}
	if err := c.third.UnsealWith(made.Shares[:2]...); err != nil {
		t.Fatal(err)
	}
	c.decryptsOn(t, c.third)
}

// A member that cannot accept the new keys logs the reason in its own log, which finish tells the operator to check.
// The log contains nothing of the shares.
func TestRekeyRefusedByAMember(t *testing.T) {
	c := newRekeying(t)
	log := servicetest.NewLogCapture()
	behind := c.Cluster.Node(servicetest.Options{Logger: slog.New(log)})
	behind.Lag(true)
	made := c.begin(t, false)
	_, err := c.Do(c.Root, kms.OpRekeyFinish, finishWith(made.Shares...))
	servicetest.Want(t, "a member is behind", err, kms.CodeUnavailable)
	if !strings.Contains(err.Error(), behind.Name+" did not load the new keys") {
		t.Fatal(err)
	}
	lines := strings.Join(log.All(), "\n")
	if !strings.Contains(lines, "could not load the new keys") || !strings.Contains(lines, made.RekeyID) ||
		!strings.Contains(lines, "does not have the record of the rekey yet") {
		t.Errorf("%q", lines)
	}
	for _, s := range made.Shares {
		if strings.Contains(lines, string(s)) {
			t.Error("a share is in the log")
		}
	}
}

// A node that briefly loses contact with the others sends them the keys afterwards. A node that is cut off does not
// cause them to be sealed.
func TestRekeyAlone(t *testing.T) {
	c := newRekeying(t)
	made := c.begin(t, false)
	c.SetFaults(servicetest.Faults{Isolated: func() bool { return true }})
	_, err := c.Do(c.Root, kms.OpRekeyFinish, finishWith(made.Shares...))
	servicetest.Want(t, "nobody else has the keys", err, kms.CodeUnavailable)
	if !strings.Contains(err.Error(), "node-2, node-3 could not be reached") || c.status(t).Pending == nil {
		t.Fatal(err)
	}
	looks := 0
	// The node is alone for one question and one check of the members.
	c.SetFaults(servicetest.Faults{Isolated: func() bool { looks++; return looks <= 2 }})
	answer, err := c.Do(c.Root, kms.OpRekeyFinish, finishWith(made.Shares...))
	servicetest.Want(t, "the others are back", err, "")
	if f := answer.(*ceremony.RekeyFinishAnswer); f.Missed != nil {
		t.Fatalf("%+v", f)
	}
	for _, n := range []*servicetest.Node{c.Node, c.second, c.third} {
		c.decryptsOn(t, n)
	}
}

// TestRekeyCrashes simulates a power cut at each write of a rekey, both before the write and after it, with the
// response lost. A node that starts afterwards must be unsealed by either the old shares or the new shares, never by
// both or neither.
func TestRekeyCrashes(t *testing.T) {
	cut := errors.New("the power is cut")
	before := servicetest.Faults{Propose: func(*fsm.Txn) error { return cut }}
	after := servicetest.Faults{AfterPropose: func(*fsm.Txn) error { return cut }}
	for _, step := range []struct {
		op    *kms.Operation
		taken bool // whether the new shares unseal once this write is applied
	}{{kms.OpRekey, false}, {kms.OpRekeyProve, false}, {kms.OpRekeyCancel, false}, {kms.OpRekeyFinish, true}} {
		for name, fault := range map[string]servicetest.Faults{"before": before, "after": after} {
			t.Run(name+" "+step.op.Name, func(t *testing.T) {
				c := newRekeying(t)
				var shares []kms.SensitiveString
				var request any = &kms.Empty{}
				if step.op == kms.OpRekey {
					request = &ceremony.RekeyRequest{Shares: 3, Threshold: 2, KeyShares: []kms.SensitiveString{c.KeyShare()}}
				} else {
					shares = c.begin(t, false).Shares[1:]
					if step.op != kms.OpRekeyCancel {
						request = finishWith(shares...)
					}
				}
				c.SetFaults(fault)
				if _, err := c.Do(c.Root, step.op, request); err == nil {
					t.Fatal("no power was cut")
				}
				for _, n := range []*servicetest.Node{c.Node, c.second, c.third} {
					n.Catalog.Seal()
				}
				taken := step.taken && name == "after"
				started := c.Cluster.Node(servicetest.Options{Sealed: true})
				right, wrong := []kms.SensitiveString{c.KeyShare()}, shares
				if taken {
					right, wrong = wrong, right
				}
				if err := started.UnsealWith(wrong...); err == nil {
					t.Fatal("the wrong set of shares opens the node")
				}
				if err := started.UnsealWith(right...); err != nil {
					t.Fatalf("the right set of shares does not open the node: %v", err)
				}
				c.decryptsOn(t, started)

				// The ceremony either continues or starts again.
				if c.Node = started; taken {
					return
				}
				if c.status(t).Pending != nil {
					_, err := c.Do(c.Root, kms.OpRekeyCancel, &kms.Empty{})
					servicetest.Want(t, "cancel", err, "")
				}
				_, err := c.Do(c.Root, kms.OpRekeyFinish, finishWith(c.begin(t, false).Shares...))
				servicetest.Want(t, "finish", err, "")
				c.decryptsOn(t, started)
			})
		}
	}
}

// Shares that are encrypted to their holders can be shown again, even to a caller that lost the response.
func TestRekeyToRecipients(t *testing.T) {
	c := newRekeying(t)
	var holders []*age.X25519Identity
	q := &ceremony.RekeyRequest{Shares: 2, Threshold: 2, KeyShares: []kms.SensitiveString{c.KeyShare()}}
	for range q.Shares {
		//lint:ignore SA1019 Keys that are not post-quantum must keep working.
		id, err := age.GenerateX25519Identity()
		servicetest.Want(t, "key pair", err, "")
		holders, q.Recipients = append(holders, id), append(q.Recipients, id.Recipient().String())
	}
	call := servicetest.Call(c.Root, kms.OpRekey, q)
	call.IdempotencyKey = "id"
	first, err := c.Service.Do(t.Context(), call)
	servicetest.Want(t, "rekey", err, "")
	again, err := c.second.Service.Do(t.Context(), call)
	servicetest.Want(t, "rekey again", err, "")
	files := first.Answer.(*ceremony.RekeyAnswer).Shares
	pending := c.status(t).Pending
	var shares []kms.SensitiveString
	for i, file := range files {
		if file != again.Answer.(*ceremony.RekeyAnswer).Shares[i] || string(file) != pending.EncryptedShares[i] || pending.Recipients[i] != q.Recipients[i] {
			t.Fatalf("share %d is not shown again", i+1)
		}
		r, err := age.Decrypt(armor.NewReader(strings.NewReader(string(file))), holders[i])
		servicetest.Want(t, "decrypt", err, "")
		share, err := io.ReadAll(r)
		servicetest.Want(t, "decrypt", err, "")
		shares = append(shares, kms.SensitiveString(share))
	}
	_, err = c.Do(c.Root, kms.OpRekeyFinish, finishWith(shares...))
	servicetest.Want(t, "finish", err, "")
	if err := c.Cluster.Node(servicetest.Options{Sealed: true}).UnsealWith(shares...); err != nil {
		t.Fatal(err)
	}
	q.Shares = 3
	_, err = c.Do(c.Root, kms.OpRekey, q)
	servicetest.Want(t, "two recipients for three shares", err, kms.CodeValidation)
}

// The shares of the largest set fit into their record, even with the longest age keys. SSH keys for which they would
// not fit are refused.
func TestRekeyToManyRecipients(t *testing.T) {
	c := newRekeying(t)
	q := &ceremony.RekeyRequest{Shares: 32, Threshold: 2, KeyShares: []kms.SensitiveString{c.KeyShare()}}
	for range q.Shares {
		n := make([]byte, 2048)
		rand.Read(n)
		n[0], n[len(n)-1] = n[0]|0x80, n[len(n)-1]|1
		key, err := ssh.NewPublicKey(&rsa.PublicKey{N: new(big.Int).SetBytes(n), E: 65537})
		servicetest.Want(t, "SSH key", err, "")
		q.Recipients = append(q.Recipients, strings.TrimSpace(string(ssh.MarshalAuthorizedKey(key)))+" "+strings.Repeat("x", 250))
	}
	_, err := c.Do(c.Root, kms.OpRekey, q)
	servicetest.Want(t, "RSA keys of 16,384 bits", err, kms.CodeValidation)
	if !strings.Contains(err.Error(), "shorter keys") {
		t.Error(err)
	}
	for i := range q.Recipients {
		id, err := age.GenerateHybridIdentity()
		servicetest.Want(t, "key pair", err, "")
		q.Recipients[i] = id.Recipient().String()
	}
	_, err = c.Do(c.Root, kms.OpRekey, q)
	servicetest.Want(t, "rekey", err, "")
	if p := c.status(t).Pending; len(p.Recipients) != 32 || len(p.EncryptedShares) != 32 {
		t.Errorf("%d recipients, %d shares", len(p.Recipients), len(p.EncryptedShares))
	}
}

// A repeated request gets the same response as the first, except for the shares, which are not stored.
func TestRekeyRepeated(t *testing.T) {
	c := newRekeying(t)
	do := func(n *servicetest.Node, id string, op *kms.Operation, request any) (any, error) {
		call := servicetest.Call(c.Root, op, request)
		call.IdempotencyKey = id
		result, err := n.Service.Do(t.Context(), call)
		if err != nil {
			return nil, err
		}
		return result.Answer, nil
	}
	q := &ceremony.RekeyRequest{Shares: 3, Threshold: 2, KeyShares: []kms.SensitiveString{c.KeyShare()}}
	first, err := do(c.Node, "begin", kms.OpRekey, q)
	servicetest.Want(t, "rekey", err, "")
	_, err = do(c.second, "begin", kms.OpRekey, q)
	servicetest.Want(t, "rekey again", err, kms.CodeConflict)
	if !strings.Contains(err.Error(), "rekey cancel") {
		t.Error(err)
	}
	shares := first.(*ceremony.RekeyAnswer).Shares
	for _, n := range []*servicetest.Node{c.Node, c.second} {
		answer, err := do(n, "prove", kms.OpRekeyProve, finishWith(shares[0]))
		servicetest.Want(t, "prove", err, "")
		if p := answer.(*ceremony.RekeyStatusAnswer).Pending; !slices.Equal(p.Proven, []int{1}) {
			t.Errorf("%+v", p)
		}
	}
	for _, n := range []*servicetest.Node{c.Node, c.second} {
		answer, err := do(n, "finish", kms.OpRekeyFinish, finishWith(shares[1:]...))
		servicetest.Want(t, "finish", err, "")
		if f := answer.(*ceremony.RekeyFinishAnswer); f.RekeyID != first.(*ceremony.RekeyAnswer).RekeyID || f.Threshold != 2 || f.Shares != 3 || len(f.Missing) != 0 {
			t.Errorf("%+v", f)
		}
	}
}

// TestSessionsOfOldKeys simulates an attacker who kept an old key share and an old copy of the state, and forges a
// session after the rekey. Sessions issued before the rekey must keep working.
func TestSessionsOfOldKeys(t *testing.T) {
	c := newRekeying(t)
	old := c.Barrier()
	defer old.Wipe()
	before, err := c.Do(c.Alice, kms.OpGetSessionToken, &kms.GetSessionTokenRequest{})
	servicetest.Want(t, "a session", err, "")
	forged := func(issued, expires int64) string {
		s := &auth.Session{Schema: 1, AccessKeyID: "ASIAFORGED", Secret: kms.Sensitive("secret"),
			Account: servicetest.AliceID, OfKey: c.Alice.AccessKeyID, Issued: issued, Expires: expires}
		plain, err := s.Encode()
		if err != nil {
			t.Fatal(err)
		}
		token, err := old.SealToken("session", nil, plain)
		if err != nil {
			t.Fatal(err)
		}
		return base64.RawURLEncoding.EncodeToString(token)
	}
	knows := func(token string) bool { _, ok := c.Catalog.View().Session(token); return ok }
	if !knows(forged(c.Now(), c.Now()+3_600_000)) {
		t.Fatal("the old keys make no session before the rekey, so the test shows nothing")
	}
	if !knows(forged(c.Now(), c.Now()+36*3_600_000+1000)) {
		t.Error("the longest session that there is ends at once when its two clocks differ by a second")
	}
	made := c.begin(t, false)
	_, err = c.Do(c.Root, kms.OpRekeyFinish, finishWith(made.Shares[:2]...))
	servicetest.Want(t, "finish", err, "")
	c.Advance(2 * time.Minute)
	if knows(forged(c.Now(), c.Now()+3_600_000)) {
		t.Error("old keys make a session after the rekey")
	}
	c.Advance(time.Hour)
	between, shares := c.Now(), made.Shares[:2]
	for _, step := range []struct {
		name               string
		sharesOnly, cancel bool
	}{{"that is cancelled", false, true}, {"of the shares only", true, false}, {"of everything", false, false}, {"once more", false, false}} {
		began, err := c.Do(c.Root, kms.OpRekey, &ceremony.RekeyRequest{Shares: 3, Threshold: 2, SharesOnly: step.sharesOnly, KeyShares: shares})
		servicetest.Want(t, "a rekey "+step.name, err, "")
		if knows(forged(between, c.Now()+3_600_000)) {
			t.Errorf("old keys make a session during a rekey %s", step.name)
		}
		if step.cancel {
			_, err = c.Do(c.Root, kms.OpRekeyCancel, &kms.Empty{})
		} else {
			shares = began.(*ceremony.RekeyAnswer).Shares[:2]
			_, err = c.Do(c.Root, kms.OpRekeyFinish, finishWith(shares...))
		}
		servicetest.Want(t, "the end of a rekey "+step.name, err, "")
		if knows(forged(between, c.Now()+3_600_000)) {
			t.Errorf("old keys make a session after a rekey %s", step.name)
		}
	}
	if knows(forged(1, c.Now()+3_600_000)) {
		t.Error("old keys make a session that lasts as long as one likes")
	}
	if !knows(string(before.(*kms.SessionTokenAnswer).SessionToken)) {
		t.Error("a session of before has ended")
	}
}
