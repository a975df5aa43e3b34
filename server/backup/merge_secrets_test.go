package backup_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/server/backup/archive"
)

// contested is the secret that both histories of these tests work on.
const contested = "kv/a"

// play changes the secret by a script. A word is a value to write, or an action such as "delete:2".
func (w *world) play(script string) {
	w.t.Helper()
	for word := range strings.FieldsSeq(script) {
		w.Advance(time.Second)
		action, argument, _ := strings.Cut(word, ":")
		var n int
		fmt.Sscan(argument, &n)
		version := &kms.SecretVersionsRequest{Name: contested, Versions: []int{n}}
		switch action {
		case "delete":
			w.do(kms.OpDeleteSecretVersions, version)
		case "undelete":
			w.do(kms.OpUndeleteSecretVersions, version)
		case "destroy":
			w.do(kms.OpDestroySecretVersions, version)
		case "destroy-all":
			w.do(kms.OpDestroySecret, &kms.SecretRequest{Name: contested})
		case "max":
			w.do(kms.OpUpdateSecret, &kms.UpdateSecretRequest{Name: contested, MaxVersions: &n})
		case "fill":
			w.write(contested, slices.Repeat([]string{"f"}, n)...)
		default:
			w.write(contested, word)
		}
	}
	w.Advance(time.Second)
}

// diverge plays the scripts of the common past and of both histories, and returns the state of the other history.
func (w *world) diverge(common, there, here string) *archive.File {
	w.t.Helper()
	w.write("kv/other", "makes the managed key")
	w.play(common)
	lost := worldOf(w.t, w.Fork(w.t))
	lost.play(there)
	w.Advance(time.Duration(lost.Now()-w.Now())*time.Millisecond + time.Second)
	w.beginFailoverEpoch()
	w.play(here)
	return lost.save()
}

// valueOf returns the value of a version, or "-" if it cannot be read.
func (w *world) valueOf(version int) string {
	answer, err := w.asRoot()(kms.OpGetSecret, &kms.GetSecretRequest{Name: contested, Version: version})
	if err != nil {
		return "-"
	}
	return strings.Split(string(answer.(*kms.GetSecretAnswer).Value), `"`)[3]
}

// reads checks the readable values, oldest first. They end with "-" if the newest cannot be read.
func (w *world) reads(want string) {
	w.t.Helper()
	var got []string
	versions := w.do(kms.OpDescribeSecret, &kms.SecretRequest{Name: contested}).(*kms.SecretAnswer).Versions
	for i, v := range versions {
		if value := w.valueOf(v.Version); value != "-" || i == len(versions)-1 {
			got = append(got, value)
		}
	}
	if strings.Join(got, " ") != want {
		w.t.Fatalf("the secret has %q, want %q", got, want)
	}
}

func (w *world) mergeRepeating(f *archive.File) *ceremony.MergeSnapshotAnswer {
	w.t.Helper()
	answer, err := w.tryMerge(f, ceremony.MergeSnapshotRequest{Yes: true, RepeatRevocations: true})
	w.must(err)
	return answer
}

func TestRejoinKeepsASecretClosed(t *testing.T) {
	for _, here := range []string{"delete:1 delete:2", "delete:1 destroy:2"} {
		w := newWorld(t)
		lists(t, w.mergeRepeating(w.diverge("a b", "t", here)).Open, "different current value")
		w.reads("t -")
		w = newWorld(t)
		w.merge(w.diverge("a b", "t", here))
		w.reads("t")
	}
}

func TestSecretInTwoHistories(t *testing.T) {
	for _, c := range []struct {
		common, there, here string
		merged, rejoined    string // the readable values afterwards
		revocations         int
		fromLevel           uint32 // the lowest level at which the histories may have parted
	}{
		{"a", "t u", "o", "a t u o", "a t u o", 0, 4},
		{"a b", "delete:1", "", "a b", "b", 1, 3},
		{"a b", "destroy:2", "o", "a b o", "a o", 1, 3},
		{"a b", "destroy-all", "", "a b", "-", 2, 3},
		{"a", "destroy-all", "o", "a o", "o", 1, 3},
		{"a", "destroy-all", "destroy-all o", "o", "o", 0, 3},
		{"a b", "destroy-all t", "", "a b t", "t", 2, 3},
		{"a", "destroy-all t", "o", "a o t o", "o t o", 1, 3},
		{"a b", "destroy:1 destroy:2 t", "", "a b t", "t", 2, 3},
		{"max:1 fill:15 a", "destroy-all t", "", "a t", "t", 1, 3},
		{"a destroy-all b", "destroy-all t", "", "b t", "t", 1, 4},
		{"max:3 a", "fill:14 t", "", "a f f t", "a f f t", 0, 3},
		{"max:1 a", "t", "", "a t", "a t", 0, 3},
		{"max:1 a", "fill:14 t max:0", "", "a t", "a t", 0, 4},
		{"max:3 a", "destroy:1 fill:14 t", "", "a f f t", "f f t", 1, 4},
		{"max:2 a", "t", "fill:15 o", "t f o", "t f o", 0, 4},
		{"max:2 a b", "", "fill:15 o", "f o", "f o", 0, 3},
		{"a delete:1", "undelete:1", "", "-", "-", 0, 3},
		{"a delete:1", "", "undelete:1", "a", "a", 0, 4},
		{"a", "t destroy:2", "", "a", "a -", 1, 3},
		{"a destroy-all", "t", "", "t", "t", 0, 4},
		{"a destroy-all", "", "o", "o", "o", 0, 3},
		{"", "t", "o", "o t o", "o t o", 0, 4},
	} {
		for _, level := range []uint32{c.fromLevel, fsm.NewestLevel} {
			t.Run(fmt.Sprintf("%s|%s|%s|level %d", c.common, c.there, c.here, level), func(t *testing.T) {
				for _, mergesFirst := range []bool{true, false} {
					w := worldAt(t, level)
					previous := w.diverge(c.common, c.there, c.here)
					if mergesFirst {
						if a := w.merge(previous); len(a.Missing) != c.revocations || level >= 4 && a.Incomplete {
							t.Errorf("merge: %+v", a)
						}
						w.reads(c.merged)
					}
					for _, repeated := range []int{c.revocations, 0} {
						if a := w.mergeRepeating(previous); len(a.Repeated) != repeated || len(a.Missing) > 0 {
							t.Errorf("rejoin: %+v", a)
						}
						w.reads(c.rejoined)
					}
				}
			})
		}
	}
}

func TestRepeatedDestructionCanBeUndone(t *testing.T) {
	w := newWorld(t)
	previous := w.diverge("a", "destroy-all", "")
	w.mergeRepeating(previous)
	w.reads("-")
	w.play("undelete:1")
	w.mergeRepeating(previous)
	w.reads("a")
}

func TestForgottenDestructionIsNamed(t *testing.T) {
	w := newWorld(t)
	w.play("a")
	w.saved = w.save()
	w.play("destroy-all")
	w.Advance(8 * day)
	w.DropTombstones()
	lists(t, w.merge(w.rollBack()).Missing, "may have been destroyed there")
}

func TestMergedVersionsKeepTheirNumbersAndDisplaceNone(t *testing.T) {
	w := newWorld(t)
	previous := w.diverge("max:3 a", "t u v", "o")
	w.merge(previous)
	if got := w.valueOf(2) + w.valueOf(3) + w.valueOf(4); got != "tuv" {
		t.Errorf("versions 2 to 4 are %s", got)
	}
	w.play("p")
	w.reads("a t u v o p")
	w.play("q r")
	w.reads("p q r")
	w.play("fill:15")
	lists(t, w.merge(previous).Added)
}

func TestSecretStaysReadableBesideADisabledKey(t *testing.T) {
	w := newWorld(t)
	w.play("a")
	w.saved = w.save()
	key := w.node.CreateKey(w.Root)
	w.do(kms.OpPutSecret, &kms.PutSecretRequest{Name: contested, KeyID: key, Value: []byte(`{"v":"t"}`)})
	previous := w.rollBack()
	lists(t, w.merge(previous).Left, "enable that key and merge again")
	w.reads("a a")
	w.enable(key)
	w.play("delete:2")
	lists(t, w.merge(previous).Added)
	w.play("undelete:2")
	w.merge(previous)
	w.reads("a t a t")
}

func TestSecretMadeAnewStaysAwayFromTheNextDirectory(t *testing.T) {
	for _, level := range []uint32{3, fsm.NewestLevel} {
		w := worldAt(t, level)
		previous := w.diverge("", "leaked", "")
		w.merge(previous)
		w.play("destroy-all new")
		lists(t, w.merge(previous).Left, "destroyed")
		w.reads("new")
	}
}

func TestEarlierDirectoryGivesNothingBack(t *testing.T) {
	for _, c := range []struct{ common, later, want string }{
		{"", "destroy-all t", "t"},
		{"a", "destroy-all t", "t"},
		{"a", "destroy:2 t", "a t"},
		{"max:1 a", "fill:15 t", "a t"},
	} {
		w := newWorld(t)
		w.play(c.common)
		lost := w.leaveBehind()
		lost.play("leaked")
		earlier := lost.save()
		lost.play(c.later)
		w.mergeRepeating(lost.save())
		w.mergeRepeating(earlier)
		w.reads(c.want)
	}
}

// The data of level 3 has two values under one number, and so has a name that both histories made anew.
func TestAdviceForAVersionThatBothHistoriesMade(t *testing.T) {
	for _, c := range []struct {
		level  uint32
		common string
	}{{3, "a"}, {fsm.NewestLevel, ""}} {
		w := worldAt(t, c.level)
		previous := w.diverge(c.common, "t u", "o")
		var ours, theirs int
		_, err := fmt.Sscanf(w.merge(previous).Added[0].How,
			"has a different version %d in the backup; read it as version %d", &ours, &theirs)
		w.must(err)
		if got := w.valueOf(ours) + w.valueOf(theirs) + w.valueOf(0); got != "oto" {
			t.Errorf("%+v: read %s", c, got)
		}
	}
}

// The old site may go on after the takeover, so its changes can be later than the cluster's.
func TestOtherHistoryGoesOn(t *testing.T) {
	for there, want := range map[string]string{"t": "a t o", "destroy-all": "o"} {
		w := newWorld(t)
		w.play("a")
		lost := w.leaveBehind()
		w.play("o")
		lost.Advance(time.Hour)
		lost.play(there)
		w.Advance(2 * time.Hour)
		w.mergeRepeating(lost.save())
		w.reads(want)
	}
}
