package main

import (
	"strings"
	"testing"
)

func TestVersion1MountWithoutALimitWarns(t *testing.T) {
	n := newKMIPNode(t)
	n.does("mount enable g --type kv")
	_, advice, _ := strings.Cut(n.gets(0, "mount tune g --kv-version 1", "251st"), " lockstep ")
	if out := n.does(advice); strings.Contains(out, "251st") {
		t.Error(out)
	}
}
