package level

import (
	"bytes"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/fxamacker/cbor/v2"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/testutil/released"
	"github.com/lockstep-kms/lockstep/kms"
)

// state is a fake state with a format level and node records.
type state struct {
	level uint32
	nodes []Node
}

func (s state) Level() uint32 { return s.level }

func (s state) Ascend(kind fsm.Kind, _ fsm.ID, visit func(fsm.ID, fsm.Record) bool) {
	visit("*", fsm.Record{Body: []byte{0xa1, 0, 2}}) // not a node's record
	for _, n := range s.nodes {
		body, err := cbor.Marshal(n)
		if err != nil || kind != fsm.KindNode || !visit(fsm.ID(n.Name), fsm.Record{Body: body}) {
			return
		}
	}
}

func TestAllow(t *testing.T) {
	tags := &Feature{Name: "Tags", Level: 2}
	old := Node{Name: "node-2", Version: "v0.9", Level: 1}
	for name, c := range map[string]struct {
		state state
		says  []string // expected in the error; empty if allowed
	}{
		"taken":         {state{level: 2}, nil},
		"taken, higher": {state{level: 3, nodes: []Node{old}}, nil},
		"old node": {state{1, []Node{old, {Name: "node-1", Level: 2}, {Name: "node-3", Level: 1, Removed: true}}},
			[]string{"Tags need every node on release 2 or later", "node-2 runs release 1 (v0.9)", "remove"}},
		"not taken yet": {state{1, []Node{{Name: "node-1", Level: 2}}}, []string{"not finalized",
			"lockstep operator level take"}},
		"left behind":  {state{1, []Node{{Name: "node-3", Level: 1, LeftBehind: true}}}, []string{"level take"}},
		"only allowed": {state{1, []Node{{Name: "node-4"}}}, []string{"not finalized"}},
	} {
		err := Require(c.state, tags)
		if Taken(c.state, tags) != (len(c.says) == 0) || (err == nil) != (len(c.says) == 0) {
			t.Errorf("%s: %v", name, err)
			continue
		}
		for _, part := range c.says {
			if !strings.Contains(err.Error(), part) || strings.Contains(err.Error(), "node-1") || strings.Contains(err.Error(), "node-3") || kms.CodeOf(err) != kms.CodeLevelNotTaken {
				t.Errorf("%s: %v", name, err)
			}
		}
	}
}

func TestReleaseIsNamedByItsVersion(t *testing.T) {
	for version, want := range map[string]string{"1.7.0-dev": "release 7 (1.7.0-dev)",
		"v1.12.3": "release 12 (v1.12.3)", "d7b159e36a06": "release 6 (d7b159e36a06)",
		"1.0.0": "release 6 (1.0.0)", "": "release 6"} {
		if got := Release(version, 6); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestIsTooOld(t *testing.T) {
	for _, c := range []struct {
		announced, level uint32
		version          string
		want             bool
	}{
		{0, 0, "", true},
		{0, 5, "1.5.0", true},
		{0, 5, "1.9.0", true},
		{0, 6, "1.6.0", true},
		{0, 6, "v1.8.2-dev", true},
		{0, 6, "1.9.0", false},
		{0, 6, "", false},
		{0, 6, "d7b159e36a06", false},
		{0, 6, "1.0.0", false}, // Release 1 has no level 6, so this is a builder's own version.
		{OldestPeer - 1, 6, "1.9.0", true},
		{OldestPeer, 6, "1.6.0", false},
		{ThisRelease, Newest, "1.6.0", false},
		{ThisRelease + 1, Newest + 1, "", false},
	} {
		if got := IsTooOld(c.announced, c.level, c.version); got != c.want {
			t.Errorf("IsTooOld(%d, %d, %q) = %t, want %t", c.announced, c.level, c.version, got, c.want)
		}
	}
}

func TestNext(t *testing.T) {
	for taken, want := range map[uint32]uint32{1: 6, 5: 6, 6: 10, 9: 10, 10: 11} {
		if got := Next(taken); got != want {
			t.Errorf("Next(%d) = %d, want %d", taken, got, want)
		}
	}
}

// TestTable checks that the table has every feature, and that every level above Floor has one.
func TestTable(t *testing.T) {
	source, err := os.ReadFile("table.go")
	if err != nil {
		t.Fatal(err)
	}
	if declared := bytes.Count(source, []byte("&Feature{")); declared != len(Table) {
		t.Errorf("%d features are declared, %d are in the table", declared, len(Table))
	}

	levels := map[uint32]bool{}
	for _, f := range Table {
		levels[f.Level] = true
		// The nodes of a release claim its level, so they would be sent any addition to it, and could not read it.
		if f.Level <= released.Last || f.Name == "" {
			t.Errorf("%q has level %d, want a name and a level that is not released", f.Name, f.Level)
		}
	}
	got, want := slices.Sorted(maps.Keys(levels)), allLevels()[Floor:]
	if !slices.Equal(got, want) {
		t.Errorf("there are features of levels %v, want %v", got, want)
	}
}

func allLevels() []uint32 {
	all := []uint32{1, 2, 3, 4, 5}
	for level := uint32(Floor); level <= Newest; level = Next(level) {
		all = append(all, level)
	}
	return all
}

func TestRollbackGoesToTheLastReleaseBeforeTheNextLevel(t *testing.T) {
	want := "every node can return to release 9 until level 10 is finalized"
	if got := GoingBack(6); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// TestEveryFeatureIsAskedFor checks that writers check the level for each feature.
func TestEveryFeatureIsAskedFor(t *testing.T) {
	files, err := filepath.Glob("../../service/*/*.go")
	if err != nil || len(files) < 50 {
		t.Fatal(len(files), err)
	}
	nested, _ := filepath.Glob("../../service/*/*/*.go")
	files = append(files, nested...)
	files = append(files, "../../server/cluster/members.go") // This file writes the node records.
	var writers []byte
	for _, file := range files {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if !strings.HasSuffix(file, "_test.go") {
			writers = append(writers, source...)
		}
	}

	for i, name := range namesInTable(t) {
		if len(Table[i].Fields)+len(Table[i].Values) == 0 {
			continue
		}
		asks := regexp.MustCompile(`(\.Require(Level)?\(|Taken\((v, )?)level\.` + name + `\b`)
		if !asks.Match(writers) {
			t.Errorf("nobody asks View.RequireLevel(level.%s) before writing it", name)
		}
	}
}

// namesInTable returns the name of the variable for each element of Table.
func namesInTable(t *testing.T) (names []string) {
	file, err := parser.ParseFile(token.NewFileSet(), "table.go", nil, 0)
	if err != nil {
		t.Fatal(err)
	}

	for node := range ast.Preorder(file) {
		if spec, ok := node.(*ast.ValueSpec); ok && spec.Names[0].Name == "Table" {
			for _, element := range spec.Values[0].(*ast.CompositeLit).Elts {
				names = append(names, element.(*ast.Ident).Name)
			}
		}
	}
	if len(names) != len(Table) {
		t.Fatalf("got %d names, want %d", len(names), len(Table))
	}
	return names
}

// TestPageOfUpgrades checks that docs/deploy/upgrades.md says what each level adds. Each row names its features in an
// HTML comment, so that whoever adds a feature also reviews the row's summary.
func TestPageOfUpgrades(t *testing.T) {
	page, err := os.ReadFile("../../docs/deploy/upgrades.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, level := range allLevels() {
		_, row, found := strings.Cut(string(page), fmt.Sprintf("\n| %d | ", level))
		row, _, _ = strings.Cut(row, "\n")
		if !found {
			t.Errorf("docs/deploy/upgrades.md has no row of format version %d", level)
		}
		for _, f := range Table {
			if f.Level == level && !strings.Contains(row, f.Name) {
				t.Errorf("the row of format version %d does not name %q: %s", level, f.Name, row)
			}
		}
	}
}
