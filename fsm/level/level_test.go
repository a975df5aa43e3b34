package level

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"iter"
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

func TestAllowWrites(t *testing.T) {
	txn := &fsm.Txn{Writes: []fsm.Write{{Kind: fsm.KindKey}}}
	if err := AllowWrites(state{level: 1}, txn); err != nil {
		t.Error(err)
	}
	later := fsm.Write{Kind: fsm.KindLevel, ID: "no level"} // This is the only kind of level 2 that always exists.
	txn.Writes = append(txn.Writes, later)
	if err := AllowWrites(state{level: 1}, txn); kms.CodeOf(err) != kms.CodeLevelNotTaken {
		t.Errorf("a kind of level 2 in a state of level 1: %v", err)
	}
	if err := AllowWrites(state{level: 2}, txn); err != nil {
		t.Error(err)
	}
	txn.Writes = []fsm.Write{{Kind: fsm.KindAlias, Delete: true, Scopes: []fsm.ScopeID{{1}}}}
	if AllowWrites(state{level: 3}, txn) == nil || AllowWrites(state{level: 4}, txn) != nil {
		t.Error("a tombstone with an owner needs level 4, because it stops release 3")
	}
}

// TestTable checks the table against the state machine: every record kind is from the first release or has a level, and
// no level is missing or above the newest.
func TestTable(t *testing.T) {
	levels := map[uint32]bool{fsm.FirstLevel: true}
	for _, f := range Table {
		levels[f.Level] = true
		if f.Level <= fsm.FirstLevel || f.Level > Newest || f.Name == "" {
			t.Errorf("%q has level %d: a feature has a name and a level above %d, and fsm.NewestLevel is the highest", f.Name, f.Level, fsm.FirstLevel)
		}
	}
	source, err := os.ReadFile("table.go")
	if err != nil {
		t.Fatal(err)
	}
	if declared := bytes.Count(source, []byte("&Feature{")); declared != len(Table) {
		t.Errorf("%d features are declared, %d are in the table", declared, len(Table))
	}
	if !slices.Equal(slices.Sorted(maps.Keys(levels)), slices.Collect(levelsUpTo(Newest))) {
		t.Errorf("there are features of levels %v, and fsm.NewestLevel is %d", slices.Sorted(maps.Keys(levels)), Newest)
	}
	for kind := fsm.Kind(1); !strings.HasPrefix(kind.String(), "kind "); kind++ {
		if first := kind <= fsm.KindAuditAnchor; first != (byKind[kind] == nil) {
			t.Errorf("records of kind %v are of the first release: %v. Later ones are named in the Records of a feature in table.go, and only those", kind, first)
		}
	}
}

func levelsUpTo(last uint32) iter.Seq[uint32] {
	return func(yield func(uint32) bool) {
		for level := uint32(fsm.FirstLevel); level <= last && yield(level); level = Next(level) {
		}
	}
}

func TestRollbackGoesToTheLastReleaseBeforeTheNextLevel(t *testing.T) {
	want := "every node can return to release 9 until level 10 is finalized"
	if got := GoingBack(6); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// TestReleasedLevelsAreClosed checks that a released level has the features that its release knows. Nodes of that
// release claim the level, so they would be sent any addition to it, and could not read it.
func TestReleasedLevelsAreClosed(t *testing.T) {
	closed := map[uint32]string{2: "3cb171e1fc561c92", 3: "dccf983de00159bc", 4: "8e52c93ccb68f64e",
		5: "2f0e14fe88bd2feb", 6: "3a4974cb6467bc16"}
	for level := uint32(fsm.FirstLevel + 1); level <= min(released.Last, Newest); level = Next(level) {
		var features []string
		for _, f := range Table {
			if f.Level == level { // The name is left out, because only people read it.
				features = append(features, fmt.Sprintf("%d %d %q", f.Records, f.Commands,
					[][]string{f.Fields, f.Values, f.Schemas, f.Calls, f.Digest}))
			}
		}
		slices.Sort(features)
		sum := sha256.Sum256([]byte(strings.Join(features, "\n")))
		if got := fmt.Sprintf("%x", sum[:8]); got != closed[level] {
			t.Errorf("level %d is released, and its features have changed (%s): give what is new level %d",
				level, got, released.Last+1)
		}
	}
}

// TestEveryFeatureIsAskedFor checks that writers check the level for each feature. AllowWrites blocks new record kinds,
// but code that writes anything else that is new must check for itself.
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
		asks := regexp.MustCompile(`(\.Require(Level)?\(|Taken\((v, )?|defineSetting\(\S+ )level\.` + name + `\b`)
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
	for level := range levelsUpTo(Newest) {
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
