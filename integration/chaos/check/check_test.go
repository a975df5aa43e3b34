package check

import (
	"strings"
	"testing"
	"time"
)

// ops parses operations that last one millisecond each, in the format "SECOND VERB [VALUE]
// [unknown|failed|refused|final|all|bound|site|repeated|old|new]...; ...". The last two are nodes.
func ops(text string) (all []Op) {
	for one := range strings.SplitSeq(text, ";") {
		words := strings.Fields(one)
		at, _ := time.ParseDuration(words[0] + "s")
		o := Op{Object: "x", Verb: Verb(words[1]), Outcome: Done, Begin: at, End: at + time.Millisecond}
		for _, word := range words[2:] {
			switch word {
			case "unknown", "failed", "refused":
				o.Outcome = Outcome(word)
			case "final":
				o.Final = true
			case "all":
				o.WaitAll = true
			case "old", "new":
				o.Node = word
			case "repeated":
				o.Repeated = true
			case "site":
				o.Object = SiteBound("west")
			case "bound":
				o.Object = Bound
			default:
				o.Value = word
			}
		}
		all = append(all, o)
	}
	return all
}

func judge(t *testing.T, name string, h History, want Rule) {
	t.Helper()
	if got := h.Check(); len(got) > 1 || append(got, Violation{})[0].Rule != want {
		t.Errorf("%s: %v, want %q", name, got, want)
	}
}

func TestOperations(t *testing.T) {
	const granted = "1 write 2s bound all; 2 write granted;"
	for text, want := range map[string]Rule{
		"1 write a; 2 read a":                              "",
		"1 write a; 2 read; 3 read a final":                Linearizable,
		"1 write a; 2 read final":                          Durable,
		"1 write a failed; 2 read a":                       Linearizable,
		"1 write a unknown; 2 read; 3 read a":              "",
		"1 write a unknown; 2 read a; 3 write b; 4 read a": Linearizable,
		"1 add; 2 read 2 final":                            Durable,
		"1 create a; 2 create b":                           Linearizable,
		"1 create a refused":                               Linearizable,
		"1 create a; 2 create b refused; 3 change; 4 change refused; 5 read refused": "",
		"1 write a; 2 backup; 3 write b; 4 restore; 5 read a":                        "",
		"1 write a; 2 backup; 3 write b; 4 restore; 5 read b":                        Linearizable,

		"1 write a; 2 backup A; 3 write b; 4 backup B; 5 restore A; 6 read a; 7 restore B; 8 read b": "",
		"1 write a; 2 backup A; 3 write b; 4 backup B; 5 restore A; 6 read b":                        Linearizable,
		"1 backup; 2 add; 3 restore; 4 add; 5 merge; 6 read 2":                                       "",
		"1 backup; 2 add; 3 restore; 4 add; 6 read 2":                                                Linearizable,
		"1 backup; 2 add; 3 restore; 4 add; 5 merge; 6 read 3":                                       Linearizable,
		"1 backup; 2 add; 3 restore; 4 add; 5 merge; 6 read":                                         Linearizable,
		"1 backup; 2 write b; 3 restore; 4 merge; 5 read b":                                          Linearizable,

		granted + "3 write; 4.9 use":                                       "",
		granted + "3 write; 5.1 use":                                       Revocation,
		granted + "3 write all; 3.1 use":                                   Revocation,
		granted + "3 write unknown; 9 use":                                 "",
		granted + "3 write all; 4 write granted unknown; 5 use":            "",
		granted + "3 write 9s bound; 4 write 1s bound; 5 write; 12 use":    "",
		granted + "3 write 9s bound; 4 write 1s bound; 5 write; 13.5 use":  Revocation,
		granted + "3 write 9s bound; 4 write 1s bound all; 5 write; 7 use": Revocation,
	} {
		judge(t, text, History{Ops: ops(text)}, want)
	}
}

func TestOtherRules(t *testing.T) {
	const s = time.Second
	restored := ops("2 backup; 4 restore")
	judge(t, "from before the backup", History{Ops: restored,
		Decryptions: []Decryption{{EncryptedAt: s, At: 5 * s, WrongResult: "no"}}}, Decrypts)
	judge(t, "under a key from before it",
		History{Ops: restored, Decryptions: []Decryption{{EncryptedAt: 3 * s, At: 5 * s, KeyPredatesBackups: true,
			WrongResult: "no"}}}, Decrypts)
	judge(t, "from after the backup", History{Ops: restored,
		Decryptions: []Decryption{{EncryptedAt: 3 * s, At: 5 * s, WrongResult: "no"}}}, "")

	user, stranger := Answer{RequestID: "1", Begin: 2 * s},
		Answer{RequestID: "2", Begin: 2 * s, MaybeUnauthenticated: true}
	trail := func(t Trail, answers ...Answer) History {
		return History{Answers: answers, Trails: map[string]Trail{"": t}}
	}
	judge(t, "recorded and counted", trail(Trail{Recorded: map[string]bool{"1": true}, UnauthenticatedCount: 1}, user,
		stranger), "")
	intended, unknown := Trail{Intended: map[string]bool{"1": true}}, user
	unknown.OutcomeUnknown = true
	judge(t, "an intent for an unknown outcome", trail(intended, unknown), "")
	judge(t, "an intent for a known outcome", trail(intended, user), Audited)
	judge(t, "too few counted", trail(Trail{UnauthenticatedCount: 1}, stranger, stranger), Audited)
	judge(t, "a user is counted", trail(Trail{UnauthenticatedCount: 1}, user), Audited)
	judge(t, "lost with a kill", trail(Trail{Crashes: []time.Duration{3 * s}}, user), Audited)
	judge(t, "lost with the power", trail(Trail{MayBeLostBefore: 3 * s}, user), "")
	lost, done := Trail{Recorded: map[string]bool{"1": true}, LostIntents: []string{"1"}}, user
	done.Succeeded = true
	judge(t, "the lost intent of a success", trail(lost, done), Audited)
	judge(t, "the lost intent of an unknown outcome", trail(lost, unknown), "")

	judge(t, "one index", History{States: []State{{Index: 1}, {Index: 1, Digest: [32]byte{1}}}}, Agreement)
	judge(t, "two indexes", History{States: []State{{Index: 1}, {Index: 2, Digest: [32]byte{1}}}}, "")
	judge(t, "early level", History{LevelTakenAt: s, UpgradedAt: 2 * s}, Level)
	judge(t, "misreported", History{Misreport: "it failed, and took place"}, Linearizable)
	judge(t, "stuck", History{StuckReason: "no leader"}, Recovers)
	judge(t, "internal", History{InternalError: "it blames itself"}, Recovers)
}

func TestACrashExcusesOnlyTheLastCounts(t *testing.T) {
	const s = time.Second
	for name, c := range map[string]struct {
		crashes  []time.Duration
		recorded time.Duration // time of a response that is in the node's trail
		want     Rule
	}{
		"no crash":                   {nil, s, Audited},
		"a crash before":             {[]time.Duration{s}, s, Audited},
		"a crash after":              {[]time.Duration{9 * s}, s, ""},
		"a record in the same while": {[]time.Duration{9 * s}, 3 * s, ""},
		"a much later record":        {[]time.Duration{9 * s}, 5 * s, Audited},
		"a record of the next run":   {[]time.Duration{s, 4 * s, 9 * s}, 5 * s, ""},
	} {
		judge(t, name, History{
			Answers: []Answer{{RequestID: "1", Begin: 2 * s, End: 2 * s, MaybeUnauthenticated: true},
				{RequestID: "2", Begin: c.recorded, End: c.recorded}},
			Trails: map[string]Trail{"": {Recorded: map[string]bool{"2": true}, Crashes: c.crashes}},
		}, c.want)
	}
}

func TestWhatExcusesALostKey(t *testing.T) {
	const s, day = time.Second, 24 * time.Hour
	cancelled := Deletion{"k", Cancelled, 2 * s}
	asked, waited := Deletion{"k", Scheduled, s}, []time.Duration{8 * day}
	for name, c := range map[string]struct {
		History
		want Rule
	}{
		"nothing":           {History{}, Kept},
		"a restore":         {History{Ops: ops("1 backup; 4 restore")}, Kept},
		"only asked for":    {History{Deletions: []Deletion{asked}}, Kept},
		"waited out":        {History{Deletions: []Deletion{asked}, WaitEnds: waited}, ""},
		"waited too little": {History{Deletions: []Deletion{asked}, WaitEnds: []time.Duration{6 * day}}, Kept},
		"cancelled in time": {History{Deletions: []Deletion{asked, cancelled}, WaitEnds: waited}, Kept},
		"asked for again":   {History{Deletions: []Deletion{asked, cancelled, asked}, WaitEnds: waited}, ""},
		"another key": {History{Deletions: []Deletion{{"j", Scheduled, s}, {"j", Agreed, s}}, WaitEnds: waited},
			Kept},
		"agreed by name":     {History{Deletions: []Deletion{asked, {"k", Agreed, 2 * s}}}, ""},
		"on no backup":       {History{Disasters: []Disaster{{s, 4 * s}}}, ""},
		"on the last backup": {History{Disasters: []Disaster{{3 * s, 4 * s}}}, Kept},
	} {
		c.FinalDecryptions = []Decryption{{Key: "k", EncryptedAt: 2 * s, At: 9 * day, WrongResult: "no such key"}}
		judge(t, name, c.History, c.want)
	}
}

// Without the reductions, this test would try 2^60 orders.
func TestManyUnknownOutcomes(t *testing.T) {
	adds, writes := strings.Repeat("1 add unknown;", 60), ""
	for i := range 60 {
		writes += "1 write " + Count(i+1) + " unknown;"
	}
	judge(t, "some adds", History{Ops: ops(adds + "2 read 3; 3 read 60")}, "")
	judge(t, "too many adds", History{Ops: ops(adds + "2 read 61")}, Linearizable)
	judge(t, "some writes", History{Ops: ops(writes + "2 read; 3 read 9; 4 read 2")}, "")
	judge(t, "one write twice", History{Ops: ops(writes + "2 read 9; 3 read 2; 4 read 9")}, Linearizable)
}
