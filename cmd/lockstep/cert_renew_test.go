//go:build unix

package main

import (
	"os"
	"strings"
	"testing"
)

// A container's mount of a single file follows the inode.
func TestRenewalWritesInPlace(t *testing.T) {
	t.Chdir(t.TempDir())
	outputOf(t, nil, "", "cert", "ca")
	outputOf(t, nil, "", "cert", "node", "a")
	mounted, err := os.Stat("a.pem")
	mustSucceed(t, err, os.Symlink("a.pem", "link"), os.Chmod("a.pem", 0o440))
	for _, name := range []string{"a.pem", "link"} {
		old := filesBelow(t)[name]
		outputOf(t, nil, "", "cert", "renew", name)
		info, err := os.Stat("a.pem")
		mustSucceed(t, err)
		if f := filesBelow(t); f[name] == old || !os.SameFile(mounted, info) || f[name+".old"] != old ||
			info.Mode() != 0o440 {
			t.Errorf("%s was not saved and then renewed in place, or has the mode %s", name, info.Mode())
		}
	}
	old := filesBelow(t)["a.pem"]
	mustSucceed(t, os.Remove("a.pem.old"), os.Mkdir("a.pem.old", 0o700))
	if code, _, _ := lockstep(t, nil, "", "cert", "renew", "a.pem"); code == 0 || filesBelow(t)["a.pem"] != old {
		t.Error("a certificate was overwritten although it could not be saved")
	}
}

func TestRenewalWarnsOfAnotherCA(t *testing.T) {
	other := t.TempDir()
	for _, dir := range []string{other, t.TempDir()} {
		t.Chdir(dir)
		outputOf(t, nil, "", "cert", "ca")
	}
	outputOf(t, nil, "", "cert", "node", "a")
	for _, ca := range []string{".", other} {
		code, _, said := lockstep(t, nil, "", "cert", "renew", "a.pem", "--ca", ca)
		if code != 0 || strings.Contains(said, "another CA") != (ca == other) {
			t.Errorf("--ca %s: status %d, %q", ca, code, said)
		}
	}
}
