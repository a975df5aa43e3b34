package seal

import (
	"bytes"
	"testing"

	"github.com/lockstep-kms/lockstep/internal/aead"
	"github.com/lockstep-kms/lockstep/kms"
)

// sealedBody is a record that a barrier encrypted.
type sealedBody []byte

func sealBody(t *testing.T, b *Barrier) sealedBody {
	t.Helper()
	body, _, err := b.Seal(3, "id", 7, []byte("plain"))
	if err != nil {
		t.Fatal(err)
	}
	return body
}

func (s sealedBody) opens(b *Barrier) bool {
	plain, err := b.Open(3, "id", 7, s)
	return err == nil && string(plain) == "plain"
}

func TestRekey(t *testing.T) {
	c, shares, b := newSet(t, 3, 5)
	marked, err := b.MarkActivated(c)
	if err != nil {
		t.Fatal(err)
	}
	name, old := b.NameID("label", "x"), sealBody(t, b)
	next, nextShares, err := b.Rekey(marked, Params{Shares: 4, Threshold: 2, AllowUnlocked: true}, false)
	if err != nil {
		t.Fatal(err)
	}
	if next.Threshold != 2 || len(nextShares) != 4 || !next.Activated {
		t.Fatalf("%d of %d, activated %v", next.Threshold, len(nextShares), next.Activated)
	}
	if body, err := next.Encode(); err != nil {
		t.Fatal(err)
	} else if _, err := DecodeConfig(body); err != nil {
		t.Fatal(err)
	}

	// Each set of shares opens its own configuration and not the other set's.
	if _, err := next.Open(shares[:3], true); kms.CodeOf(err) != kms.CodeShareSuperseded {
		t.Errorf("old shares of the new configuration: %v", err)
	}
	if _, err := marked.Open(plain(nextShares)[:2], true); kms.CodeOf(err) != kms.CodeShareSuperseded {
		t.Errorf("new shares of the old configuration: %v", err)
	}
	again, err := marked.Open(shares[:3], true)
	if err != nil {
		t.Fatalf("the old set does not open any more: %v", err)
	}
	defer again.Wipe()
	follower, err := next.Open(plain(nextShares)[:2], true)
	if err != nil {
		t.Fatal(err)
	}
	defer follower.Wipe()

	// Nothing in the new configuration decrypts with the root key that the old shares give.
	if _, err := aead.Open(nil, again.current.rootKey, labelKeyring, c.ClusterID[:], nil,
		marked.WrappedKeyring); err != nil {
		t.Fatal(err)
	}
	for label, wrapped := range map[string][]byte{labelKeyring: next.WrappedKeyring, labelIndex: next.WrappedIndexKey, labelRoot: next.WrappedRoot} {
		if _, err := aead.Open(nil, again.current.rootKey, label, c.ClusterID[:], nil, wrapped); err == nil {
			t.Errorf("%s opens with the old root key", label)
		}
	}
	if b.Verify(next) == nil {
		t.Error("the new configuration has a MAC of the old root key")
	}

	// The IDs are the same, every old record decrypts, and the term is new.
	newer := sealBody(t, follower)
	if follower.NameID("label", "x") != name || !old.opens(follower) || follower.Term() != b.Term()+1 {
		t.Errorf("term %d after %d, or an id or record is lost", follower.Term(), b.Term())
	}
	if newer.opens(b) {
		t.Error("the old keyring opens a record of the new term")
	}

	// An unprepared barrier refuses to follow and stays unchanged. A prepared barrier can decrypt both terms at once.
	if err := b.Follow(next); kms.CodeOf(err) != kms.CodeShareSuperseded || !old.opens(b) {
		t.Errorf("following unprepared: %v", err)
	}
	prepare := func() {
		t.Helper()
		if err := b.Prepare(next, plain(nextShares)[1:3]); err != nil {
			t.Fatal(err)
		}
	}
	prepare()
	if !newer.opens(b) || !old.opens(b) || b.Term() != 1 || !sealBody(t, b).opens(again) {
		t.Error("prepared, b seals under the old term and opens both")
	}
	b.Forget()
	if newer.opens(b) || b.Follow(next) == nil {
		t.Error("forgotten keys are used")
	}
	prepare()
	if err := b.Follow(marked); err != nil || b.Term() != 1 {
		t.Errorf("following the same configuration: term %d, %v", b.Term(), err)
	}
	if err := b.Follow(next); err != nil || b.Term() != 2 || b.next != nil || b.Verify(next) != nil {
		t.Fatalf("term %d, %v", b.Term(), err)
	}
	if !newer.opens(b) || !old.opens(b) || b.NameID("label", "x") != name || !sealBody(t, b).opens(follower) {
		t.Error("after the change, b lost something")
	}
	if err := b.Follow(marked); kms.CodeOf(err) != kms.CodeShareSuperseded {
		t.Errorf("following back: %v", err)
	}
}

// A Barrier follows a keyring whose older terms were retired without new shares, even if it missed the configurations
// in between.
func TestRetire(t *testing.T) {
	c, _, b := newSet(t, 2, 3)
	old := sealBody(t, b)
	next, shares, err := b.Rekey(c, Params{Shares: 3, Threshold: 2, AllowUnlocked: true}, false)
	if err != nil {
		t.Fatal(err)
	}
	n, err := next.Open(plain(shares)[:2], true)
	if err != nil {
		t.Fatal(err)
	}
	defer n.Wipe()
	last, err := n.Retire(next)
	if err != nil || n.OldestTerm() != 1 || !old.opens(n) {
		t.Fatalf("it is to follow, and changes the Barrier: %v", err)
	}
	if err := b.Prepare(next, plain(shares)[:2]); err != nil {
		t.Fatal(err)
	}
	newer := sealBody(t, n)
	for name, follower := range map[string]*Barrier{"in order": n, "behind": b} {
		if err := follower.Follow(last); err != nil || follower.OldestTerm() != 2 || follower.Term() != 2 {
			t.Fatalf("%s: terms %d to %d, %v", name, follower.OldestTerm(), follower.Term(), err)
		}
		if old.opens(follower) || !newer.opens(follower) {
			t.Errorf("%s: a retired term opens, or the active one does not", name)
		}
	}
	if again, err := n.Retire(last); err != nil || !bytes.Equal(again.WrappedKeyring, last.WrappedKeyring) {
		t.Errorf("a keyring of one term is made anew: %v", err)
	}
	opened, err := last.Open(plain(shares)[1:], true)
	if err != nil {
		t.Fatalf("the shares open no more: %v", err)
	}
	opened.Wipe()
}

func TestRekeySharesOnly(t *testing.T) {
	c, shares, b := newSet(t, 2, 3)
	next, nextShares, err := b.Rekey(c, Params{Shares: 3, Threshold: 3, AllowUnlocked: true}, true)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := next.Open(shares[:2], true); kms.CodeOf(err) != kms.CodeShareSuperseded {
		t.Errorf("old shares: %v", err)
	}
	n, err := next.Open(plain(nextShares)[:3], true)
	if err != nil {
		t.Fatal(err)
	}
	defer n.Wipe()
	if n.Term() != 1 || !bytes.Equal(n.current.rootKey, b.current.rootKey) || !sealBody(t, n).opens(b) {
		t.Error("the root key or the term changed")
	}
	if err := b.Follow(next); err != nil {
		t.Errorf("a member that has the root key already: %v", err)
	}
}

func TestRekeyRefusals(t *testing.T) {
	c, shares, b := newSet(t, 2, 3)
	other, others, _ := newSet(t, 2, 3)
	if _, _, err := b.Rekey(c, Params{Shares: 2, Threshold: 3}, false); kms.CodeOf(err) != kms.CodeValidation {
		t.Errorf("3 of 2: %v", err)
	}
	if _, _, err := b.Rekey(other, Params{Shares: 3, Threshold: 2}, false); kms.CodeOf(err) != kms.CodeUnavailable {
		t.Errorf("another cluster's configuration: %v", err)
	}
	if err := b.Prepare(other, others[:2]); kms.CodeOf(err) != kms.CodeUnavailable || b.next != nil {
		t.Errorf("the keys of another cluster were taken: %v", err)
	}
	if err := b.Prepare(c, shares[:1]); kms.CodeOf(err) != kms.CodeValidation || b.next != nil {
		t.Errorf("too few shares: %v", err)
	}
	if err := b.Prove(c, shares[:1]); kms.CodeOf(err) != kms.CodeValidation {
		t.Errorf("too few shares: %v", err)
	}
	if err := b.Prove(c, shares[1:]); err != nil {
		t.Error(err)
	}
	again, againShares, _, err := ReInitialize(c, Params{Shares: 2, Threshold: 2, AllowUnlocked: true})
	if err != nil {
		t.Fatal(err)
	}
	if err := b.Prepare(again, plain(againShares)); kms.CodeOf(err) != kms.CodeUnavailable || b.next != nil {
		t.Errorf("keys that lack those in use were taken: %v", err)
	}
	if err := b.Prove(again, plain(againShares)); kms.CodeOf(err) != kms.CodeUnavailable {
		t.Errorf("shares of other keys prove something: %v", err)
	}
	b.Wipe()
	if _, _, err := b.Rekey(c, Params{Shares: 3, Threshold: 2}, false); kms.CodeOf(err) != kms.CodeSealed {
		t.Errorf("wiped: %v", err)
	}
	if err := b.Follow(c); kms.CodeOf(err) != kms.CodeSealed {
		t.Errorf("wiped: %v", err)
	}
	if err := b.Prepare(c, shares[:2]); kms.CodeOf(err) != kms.CodeSealed {
		t.Errorf("wiped: %v", err)
	}
}
