package chaos

import (
	"reflect"
	"slices"
	"strings"
	"testing"
)

func TestRandomSchedulesRepeatAndUseEveryAction(t *testing.T) {
	for _, generate := range []func(uint64) Schedule{Random, Consensus} {
		used := map[string]bool{}
		for seed := range uint64(3000) {
			s, err := Parse(generate(seed).String())
			if err != nil || !reflect.DeepEqual(s, generate(seed)) {
				t.Fatalf("%v\nbecame\n%v\n%v", generate(seed), s, err)
			}
			for _, step := range s.Steps {
				used[step.Action] = true
			}
		}
		for name := range generate(1).actions() {
			if !used[name] {
				t.Errorf("no story has %s (consensus: %v)", name, generate(1).Consensus)
			}
		}
	}
}

func TestEveryCarelessScheduleHasASlip(t *testing.T) {
	isSlip := map[string]bool{}
	for _, row := range mistakesByCeremony {
		for _, how := range row.kinds {
			isSlip[row.ceremony+"-"+string(how)] = true
		}
	}
	for seed := range uint64(1000) {
		if s := Careless(seed); !slices.ContainsFunc(s.Steps, func(s Step) bool { return isSlip[s.Action] }) {
			t.Fatalf("the operator does not slip in\n%v", s)
		}
	}
}

func TestParseNamesWhatIsWrong(t *testing.T) {
	const head = "\ufeffupgrade seed 1 nodes 3 # why\r\n"
	for text, want := range map[string]string{
		"seed 1 nodes 4 sites 3+2r": "sites are given", "seed 1 nodes 3 sites": "sites are given",
		"": "empty", "seed 1 nodes 4": "3 or 5", "seed 1 nodes 3 more": "begins like",
		head + "kill": "line 2: a step is", head + "1s burn 1": `"burn"`, head + "1s kill 5": "no node 5",
	} {
		if _, err := Parse(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func TestShortenKeepsWhatFailsAtItsTime(t *testing.T) {
	const text = "upgrade seed 1 nodes 3\n1s cut 1\n1s kill 2\n1s heal 1\n1s stop 3\n1s empty 1\n1s start 2\n"
	long, err := Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	short := long.Shorten(func(s Schedule) bool {
		has := func(action string) bool {
			return slices.ContainsFunc(s.Steps, func(s Step) bool { return s.Action == action })
		}
		return has("kill") && has("empty")
	})
	if short.String() != "upgrade seed 1 nodes 3\n2s kill 2\n3s empty 1\n" || long.String() != text {
		t.Errorf("%v\nbecame\n%v", long, short)
	}
}
