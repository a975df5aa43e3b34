package main

import (
	"strings"
	"testing"
)

func TestVersion1MountWithoutALimitWarns(t *testing.T) {
	n := newKMIPNode(t)
	n.does("mount enable g --type kv")
	_, out, said := lockstep(t, n.env, "", "mount", "tune", "g", "--kv-version", "1")
	if strings.Contains(out, "251st") || !strings.Contains(said, "251st") {
		t.Fatalf("the warning belongs on standard error: %q, %q", out, said)
	}
	_, advice, _ := strings.Cut(said, "'lockstep ")
	advice, _, _ = strings.Cut(advice, "'")
	n.sees(advice, "!251st")
}
