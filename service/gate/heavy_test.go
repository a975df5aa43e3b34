package gate

import (
	"strconv"
	"testing"
)

// One account cannot take the turns of the others, and all accounts together cannot exceed the node's limit.
func TestRSAKeysAreMadeInTurn(t *testing.T) {
	h := newRSAKeygenQueue()
	for range maxRSAKeygensPerAccount {
		if !h.Enter("greedy") {
			t.Fatal("refused within its share")
		}
	}
	if h.Enter("greedy") {
		t.Error("an account got more than its share")
	}
	taken := maxRSAKeygensPerAccount
	for i := 0; taken < maxRSAKeygens; i++ {
		if !h.Enter(strconv.Itoa(i)) {
			t.Fatalf("%d are waiting and another account is refused", taken)
		}
		taken++
	}
	if h.Enter("late") {
		t.Error("more wait than may")
	}
	h.Leave("greedy")
	if !h.Enter("late") || h.Enter("greedy") {
		t.Error("a turn that was given back is not whose it should be")
	}
}
