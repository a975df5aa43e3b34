package check

import (
	"testing"
	"time"
)

func TestBoundsOfSites(t *testing.T) {
	const start = "0.5 write 2s bound all; 1 write 9s site all; 2 write granted;"
	for text, want := range map[string]Rule{
		"3 write; 11.9 use new":                          "",
		"3 write; 12.1 use new":                          Revocation,
		"3 write; 5.1 use old":                           Revocation,
		"3 write all; 3.1 use new":                       Revocation,
		"3 write 1s site; 4 write; 11 use new":           "",
		"3 write 1s site all; 4 write; 5.1 use new":      Revocation,
		"3 write default site all; 4 write; 5.9 use new": "",
		"3 write default site all; 4 write; 6.1 use new": Revocation,
	} {
		judge(t, text, History{Ops: ops(start + text), Sites: map[string]string{"old": "east", "new": "west"}}, want)
	}
}

var fork = Failover{CompleteAt: 10 * time.Second, Begin: 20 * time.Second,
	Retired: 30 * time.Second, LeftBehind: []string{"old"}, WholeSite: true, AwayAfter: time.Hour}

func TestTwoHistories(t *testing.T) {
	const granted = "1 write 2s bound all; 2 write granted;"
	for text, want := range map[string]Rule{
		"9 write a old; 11 write b old; 22 read a new; 23 read b old":  "",
		"9 write a old; 11 write b old; 22 read b new":                 "",
		"9 write a old; 31 read new final":                             Durable,
		"22 write a new; 31 read old final":                            Durable,
		"22 write a new; 23 write b old; 24 read a new; 31 read a old": "",
		"22 write a old; 23 read a new":                                Linearizable,
		"22 write a new; 23 read a old":                                Linearizable,
		"22 write a old; 23 read old":                                  Linearizable,
		"22 add new repeated; 23 read 1 old; 24 read 1 new":            "",
		"22 add old; 31 merge; 32 read 1 new":                          "",

		granted + "9 write old; 22 use new":      Revocation,
		granted + "11 write old; 19 use new":     Revocation,
		granted + "11 write old; 22 use new":     "",
		granted + "22 write new; 29 use old":     "",
		granted + "22 write new; 31 use old":     Revocation,
		granted + "22 write new all; 23 use old": Revocation,
	} {
		judge(t, text, History{Ops: ops(text), Failovers: []Failover{fork}}, want)
	}
}

func TestWhatTheSurvivingSiteMayLack(t *testing.T) {
	const s = time.Second
	for name, c := range map[string]struct {
		change func(*Failover, *Decryption)
		want   Rule
	}{
		"rotated material":    {func(*Failover, *Decryption) {}, Decrypts},
		"the site was away":   {func(f *Failover, _ *Decryption) { f.AwayAfter = 4 * s }, ""},
		"a node is missing":   {func(f *Failover, _ *Decryption) { f.WholeSite = false }, ""},
		"a new key":           {func(_ *Failover, d *Decryption) { d.Key = "late" }, ""},
		"an older key":        {func(_ *Failover, d *Decryption) { d.Key = "early" }, Decrypts},
		"acknowledged by two": {func(f *Failover, d *Decryption) { d.Key, f.NewKeysArrive = "late", true }, Decrypts},
		"its own ciphertext":  {func(_ *Failover, d *Decryption) { d.Key, d.EncryptedBy = "late", "new" }, Decrypts},
	} {
		f, d := fork, Decryption{EncryptedBy: "old", EncryptedAt: 15 * s, Node: "new", At: 25 * s, WrongResult: "no"}
		c.change(&f, &d)
		h := History{Failovers: []Failover{f}, Decryptions: []Decryption{d},
			KeysCreated: map[string]time.Duration{"early": 9 * s, "late": 11 * s}}
		judge(t, name, h, c.want)
		h.Decryptions, h.FinalDecryptions = nil, h.Decryptions
		judge(t, name+", after the merge", h, Kept)
	}
}

func TestDuties(t *testing.T) {
	served, refused := []Attempt{{Begin: 2, End: 3}}, []Attempt{{Begin: 2, End: 3, Error: "no lease"}}
	for kind, h := range map[DutyKind]History{WithinBound: {Probes: refused}, PastBound: {Probes: served},
		Fenced: {Probes: served}, Switching: {Outages: refused}} {
		h.Duties = []Duty{{Kind: kind, To: 1}, {Kind: kind, From: 4, To: Never}, {Node: "other", Kind: kind, To: Never}}
		judge(t, "no duty: "+string(kind), h, "")
		h.Duties[0].To = 3
		judge(t, string(kind), h, Serves)
	}
}

func TestCheckerExcusesOnlyTheOutageOfAnInterruptedRestore(t *testing.T) {
	const blocked = "A backup is being restored"
	for name, tt := range map[string]struct {
		outage  Attempt
		excused bool
	}{
		"its block":     {Attempt{Begin: 2, End: 3, Error: blocked}, true},
		"another error": {Attempt{Begin: 2, End: 3, Error: "no lease"}, false},
		"too late":      {Attempt{Begin: 1 + RestoreBlock, End: 2 + RestoreBlock, Error: blocked}, false},
	} {
		h := History{Duties: []Duty{{Kind: Switching, To: Never}}, Outages: []Attempt{tt.outage},
			InterruptedRestores: []time.Duration{1}}
		if got := h.findNeglectedDuty(); (got == "") != tt.excused {
			t.Errorf("%s: got %q, want excused = %t", name, got, tt.excused)
		}
	}
}
