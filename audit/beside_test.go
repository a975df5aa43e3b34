package audit

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/audit/chain"
)

func TestNodesThatShareAPathKeepTheirOwnFiles(t *testing.T) {
	for _, name := range []string{"audit.jsonl", "audit"} {
		path := filepath.Join(t.TempDir(), name)
		nodes := []string{"first", "1", "kms", "kms-1", "kms.1"}
		files := map[string]string{}
		// The files stay empty, as in a simultaneous start, so no record shows whose they are.
		for round := range 4 {
			var running []*FileSink
			for _, node := range nodes {
				s, err := OpenOwnFile(path, FileOptions{Node: node})
				must(t, err)
				if round > 0 && s.path != files[node] || s.Name() != "file:"+path {
					t.Fatalf("round %d: sink %s moved from %s to %s", round, s.Name(), files[node], s.path)
				}
				files[node] = s.path
				running = append(running, s)
			}
			for _, s := range running {
				must(t, s.Close())
				if rotated, _ := s.rotatedFiles(); len(rotated) != round/3 {
					t.Fatalf("round %d: the rotated files of %s are %v", round, s.path, rotated)
				}
				if round == 2 {
					must(t, os.Rename(s.path, chain.RotatedName(s.path, time.Now())))
				}
			}
			slices.Reverse(nodes)
		}
	}
}

func TestChainContinuesFromASharedFile(t *testing.T) {
	for _, rotated := range []bool{false, true} {
		path := filepath.Join(t.TempDir(), "audit.jsonl")
		writeAs(t, "a", path)
		_, want, err := rangeOf(path, "")
		must(t, err)
		writeAs(t, "ab", path)
		if rotated {
			must(t, os.Rename(path, chain.RotatedName(path, time.Now())))
		}
		for node, want := range map[string]Found{"a": want, "new": {}} {
			s, err := OpenOwnFile(path, FileOptions{Node: node})
			must(t, err)
			if s.Last() != want || s.path == path {
				t.Errorf("%s continues from %+v, want %+v", s.path, s.Last(), want)
			}
			must(t, s.Close())
		}
	}
}
