package simulated

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/lockstep-kms/lockstep/integration/chaos"
)

func TestMain(m *testing.M) {
	dir, err := Scratch()
	must(err)
	defer os.RemoveAll(dir)
	must(os.Setenv("TMPDIR", dir))
	m.Run()
}

// Each schedule in testdata reproduces a past failure, or is a basic scenario with sites.
func TestKeptSchedules(t *testing.T) {
	files, _ := filepath.Glob("testdata/*.txt")
	if len(files) == 0 {
		t.Fatal("no schedules")
	}
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			t.Parallel()
			text, err := os.ReadFile(file)
			must(err)
			s, err := chaos.Parse(string(text))
			must(err)
			var trace chaos.Trace
			if r := Run(t, s, &trace); len(r.Violations) > 0 || r.Counts["call done"] < 20 {
				t.Errorf("%s\n%v\n%v", &trace, r.Counts, r.Violations)
			}
		})
	}
}

func TestPowerCutKeepsWhatWasSyncedAndMayLoseTheRest(t *testing.T) {
	dir := t.TempDir()
	must(chaos.Files{"a": []byte("old")}.Put(dir))
	c := newCache(dir)
	defer c.close()
	f, err := os.Create(filepath.Join(dir, "next"))
	must(err)
	defer f.Close()
	root, err := os.Open(dir)
	must(err)
	defer root.Close()
	leaves := func(contents ...string) {
		t.Helper()
		got, want := map[string]bool{}, map[string]bool{}
		for _, content := range contents {
			want[content] = true
		}
		for seed := range uint64(100) {
			files, err := chaos.ReadFiles(dir)
			must(err)
			c.dropUnsynced(files, rand.New(rand.NewPCG(seed, 0)))
			got[string(files["a"])] = true
		}
		if !maps.Equal(got, want) {
			t.Errorf("a power cut leaves %v, want %v", got, want)
		}
	}
	fmt.Fprint(f, "12")
	must(os.Rename(f.Name(), filepath.Join(dir, "a")))
	leaves("old", "", "1", "12")
	c.sync(f)
	leaves("old", "12")
	c.sync(root)
	fmt.Fprint(f, "3")
	leaves("12", "123")
}

func TestTornTransactionWritesItsPagesFirst(t *testing.T) {
	page, partial := os.Getpagesize(), 0
	for seed := range uint64(50) {
		torn := tear(make([]byte, 3*page), bytes.Repeat([]byte{1}, 4*page), rand.New(rand.NewPCG(seed, 0)))
		metas, pages := bytes.Count(torn[:2*page], []byte{1}), bytes.Count(torn[2*page:], []byte{1})
		if metas > 0 && pages < 2*page {
			t.Fatal("a meta page names pages that are not there")
		}
		if 0 < pages && pages < 2*page {
			partial++
		}
	}
	if partial == 0 {
		t.Error("nothing was torn")
	}
}
