package main

import (
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// A dry run advises a release only while backups are paused, and keeps deletions on hold if there is a warning.
func TestReleaseDryRunAdvice(t *testing.T) {
	t.Parallel()
	const release = "lockstep operator snapshot release"
	yes, no := new(true), new(false)
	for name, c := range map[string]struct {
		answer ceremony.ReleaseAnswer
		ending string
	}{
		"no restore": {ceremony.ReleaseAnswer{Paused: no}, "Nothing was changed."},
		"an outage":  {ceremony.ReleaseAnswer{Paused: no, Held: 1}, "Nothing was changed."},
		"a restore":  {ceremony.ReleaseAnswer{Paused: yes}, release},
		"deletions":  {ceremony.ReleaseAnswer{Paused: yes, Held: 1}, "omit --hold-deletions."},
		"a warning":  {ceremony.ReleaseAnswer{Paused: yes, Warnings: []string{"w"}}, release + " --hold-deletions"},
	} {
		env := serve(t, &node{answers: map[*kms.Operation]any{kms.OpRelease: &c.answer}})
		code, stdout, stderr := lockstep(t, env, "", "operator", "snapshot", "release", "--dry-run")
		if code != 0 || !strings.HasSuffix(stdout, c.ending+"\n") {
			t.Errorf("%s: exit status %d, want the ending %q:\n%s%s", name, code, c.ending, stdout, stderr)
		}
	}

	env := serve(t, &node{answers: map[*kms.Operation]any{kms.OpRelease: &ceremony.ReleaseAnswer{Paused: yes}}})
	_, stdout, stderr := lockstep(t, env, "", "operator", "snapshot", "release", "--dry-run", "--hold-deletions")
	if !strings.HasSuffix(stdout, release+" --hold-deletions\n") {
		t.Errorf("the advice omits the flag that the operator gave:\n%s%s", stdout, stderr)
	}

	// A release that lacks confirmation offers the same way to resume backups without destroying a key.
	overdue := &ceremony.ReleaseAnswer{Paused: yes, Held: 1, Passed: 1}
	env = serve(t, &node{answers: map[*kms.Operation]any{kms.OpRelease: overdue}})
	code, stdout, stderr := lockstep(t, env, "", "operator", "snapshot", "release")
	if code != 1 || !strings.Contains(stdout, release+" --hold-deletions\n") {
		t.Errorf("without confirmation: exit status %d:\n%s%s", code, stdout, stderr)
	}
}
