package lockstep_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const module = "github.com/lockstep-kms/lockstep"

// nested is the directory of the one module beside the product's: tests with clients of others, which reach the product
// through its command line and its doors, and import nothing of it.
const nested = "integration/clients"

// imports is the whole import graph of the product: for each package, what of this module it may
// import. docs/architecture.md explains the arrows. A package that is not in the table fails the
// test, and so does an arrow that is not.
var imports = map[string][]string{
	// leaves
	"platform":   {},
	"secret":     {"platform"},
	"beat":       {},
	"ahead":      {},
	"mac":        {},
	"aead":       {"mac"},
	"kms":        {"kms/redact", "kms/ceremony"},
	"auth/oidc":  {"text"},
	"auth/limit": {},
	"auth/sigv4": {"mac"},
	"storage":    {"beat", "platform"},
	"metrics":    {"kms", "kms/ceremony"},
	"trace":      {},
	"room":       {},
	"stream":     {},
	"text":       {},
	"awsenv":     {"text", "kms"},

	"transport":       {"platform/socket", "beat", "trace", "text", "room"},
	"fsm":             {"ahead", "storage"},
	"level":           {"kms", "fsm"},
	"seal":            {"mac", "kms", "aead", "secret"},
	"seal/recipient":  {"kms"},
	"seal/provider":   {"platform", "awsenv", "kms", "aead", "secret", "seal", "seal/tpm"},
	"seal/tpm":        {"secret"},
	"kms/redact":      {},
	"kms/ceremony":    {"kms/redact"},
	"kms/turns":       {"kms", "fsm"},
	"kms/paging":      {"kms", "kms/gate"},
	"kms/check":       {"kms", "kms/ceremony"},
	"kms/material":    {"kms", "aead", "secret"},
	"audit":           {"platform", "text", "kms", "audit/chain", "audit/pack"},
	"audit/sink":      {"platform", "audit"},
	"audit/verify":    {"audit/chain"},
	"audit/chain":     {},
	"audit/pack":      {},
	"audit/index":     {"beat", "platform", "audit/chain", "audit/pack"},
	"auth":            {"kms", "secret", "auth/policy", "auth/sigv4"},
	"auth/policy":     {},
	"auth/vocabulary": {"kms", "auth/policy"},
	"backup":          {"fsm", "seal"},
	"backup/place":    {"platform", "awsenv"},

	"platform/socket": {},

	"kms/catalog/short": {"kms"},
	"kms/catalog/names": {"kms", "seal", "fsm"},

	"kms/catalog": {"ahead", "kms/catalog/short", "kms/catalog/names", "text", "kms", "kms/material", "seal", "fsm", "secret", "auth", "auth/policy", "auth/sigv4", "level", "kms/ceremony"},
	"kms/gate":    {"kms", "kms/check", "kms/catalog", "kms/material", "auth", "auth/policy", "auth/oidc", "auth/limit", "audit", "audit/index", "seal", "seal/provider", "fsm", "secret", "trace", "kms/ceremony", "kms/turns"},
	// the subjects of operations
	"kms/keys": {"kms/ceremony", "kms", "kms/gate", "kms/check", "kms/catalog", "kms/material", "level",
		"auth", "auth/policy", "audit", "seal", "fsm", "secret", "kms/paging"},
	"kms/crypto":     {"kms", "kms/gate", "kms/keys", "kms/check", "kms/catalog", "kms/material", "auth/policy", "audit", "secret", "kms/paging"},
	"kms/secrets":    {"kms", "kms/gate", "kms/keys", "kms/check", "kms/catalog", "kms/material", "level", "auth", "audit", "fsm", "kms/paging"},
	"kms/identities": {"text", "kms", "kms/gate", "kms/check", "kms/catalog", "level", "auth", "auth/policy", "auth/oidc", "audit", "seal", "fsm", "secret", "kms/turns", "kms/paging"},
	"kms/cluster":    {"kms", "kms/gate", "kms/check", "kms/catalog", "level", "seal", "seal/recipient", "seal/provider", "secret", "audit", "audit/index", "audit/chain", "fsm", "kms/ceremony", "kms/turns", "kms/paging"},
	"kms/merge": {"kms", "kms/gate", "kms/catalog", "kms/ceremony", "kms/material", "kms/secrets", "level", "audit",
		"fsm", "secret"},
	"kms/service": {"kms", "kms/merge",
		"kms/gate", "kms/keys", "kms/crypto", "kms/secrets", "kms/identities", "kms/cluster", "secret", "audit/chain"},

	"server/disk":              {"platform", "audit", "metrics", "storage"},
	"server/replica":           {"beat", "platform", "fsm", "level", "storage", "transport", "server/replica/consensus", "server/replica/logtime", "server/replica/propose", "server/replica/roster", "server/replica/rpc"},
	"server/replica/consensus": {"beat", "fsm", "storage", "transport", "server/replica/rpc"},
	"server/replica/propose":   {"fsm", "level", "transport", "server/replica/rpc"},
	"server/replica/roster":    {"fsm", "transport", "server/replica/rpc"},
	"server/replica/logtime":   {},
	"server/replica/rpc":       {"transport"},

	"api/wire":     {"kms", "kms/ceremony"},
	"api/lean":     {},
	"api/door":     {"api/lean", "kms", "api/wire", "trace", "room"},
	"status":       {"kms", "api/wire", "kms/ceremony"},
	"api/console":  {"aead", "kms", "kms/gate", "auth", "auth/policy", "auth/vocabulary", "status", "api/wire", "api/door", "api/sys"},
	"api/rest":     {"kms", "kms/check", "kms/gate", "auth", "auth/sigv4", "api/wire", "api/door", "kms/ceremony"},
	"api/aws":      {"kms/check", "kms", "kms/gate", "auth", "auth/sigv4", "api/wire", "api/door"},
	"api/awsquery": {"kms", "kms/check", "kms/gate", "auth", "auth/sigv4", "api/door", "api/aws"},
	"api/awskms":   {"kms", "kms/check", "kms/gate", "auth", "api/door", "api/aws", "kms/paging"},
	"api/xks":      {"kms", "kms/gate", "kms/crypto", "auth/sigv4", "api/door", "api/aws"},
	"api/vault":    {"kms", "kms/gate", "kms/check", "kms/crypto", "kms/keys", "kms/identities", "auth", "api/wire", "api/door"},
	"api/sys":      {"kms", "api/wire", "api/door", "kms/ceremony"},
	"api/client":   {"kms", "api/wire", "kms/ceremony"},

	"api/client/generate": {"kms", "api/wire"},

	"server/anchor":     {"beat", "audit", "audit/chain", "kms", "kms/catalog", "kms/service"},
	"server/logs":       {"stream", "trace"},
	"server/settings":   {},
	"server/collect":    {"kms", "kms/ceremony", "seal", "secret"},
	"server/autounseal": {"beat", "storage", "kms", "seal", "seal/provider", "seal/tpm", "kms/ceremony"},
	"server/peerunseal": {"beat", "aead", "secret", "seal", "seal/provider", "seal/tpm", "transport"},
	"server/offline":    {"backup", "seal", "fsm", "storage", "server/replica/consensus"},
	"server/snapshots":  {"beat", "platform", "backup", "backup/place", "kms", "kms/catalog", "fsm", "seal", "level", "kms/ceremony"},
	"server": {"beat", "server/collect", "backup", "kms/keys",
		"platform/socket", "status", "api/console", "server/anchor", "server/offline", "server/settings",
		"server/logs", "server/autounseal", "server/peerunseal", "seal/tpm", "platform", "seal/provider",
		"server/snapshots", "backup/place", "text", "secret", "kms", "kms/cluster", "trace", "storage", "transport",
		"fsm", "level", "seal", "seal/recipient",
		"kms/material", "audit", "audit/index", "audit/chain", "audit/sink", "auth",
		"kms/catalog", "kms/gate", "kms/identities", "kms/service", "server/disk", "server/replica", "server/replica/consensus", "server/replica/rpc", "metrics", "api/wire", "auth/oidc", "auth/limit", "api/door", "api/rest", "api/aws", "api/awskms", "api/awsquery", "api/xks", "api/vault", "api/sys", "kms/ceremony"},

	"cmd/lockstep": {"seal/recipient", "platform", "status", "text", "backup", "backup/place", "seal/provider",
		"server", "server/offline", "server/settings", "api/client", "transport", "kms", "stream",
		"cmd/lockstep/internal/cli", "cmd/lockstep/internal/dev",
		"cmd/lockstep/internal/keycmd", "cmd/lockstep/internal/secretcmd", "cmd/lockstep/internal/cryptocmd", "cmd/lockstep/internal/iamcmd", "cmd/lockstep/internal/auditcmd",
		"cmd/lockstep/internal/statuscmd", "cmd/lockstep/internal/migratecmd", "cmd/lockstep/internal/kubecmd", "cmd/lockstep/internal/volumecmd", "kms/ceremony"},
	"cmd/lockstep/internal/auditcmd":  {"text", "api/client", "kms", "audit/chain", "audit/verify", "cmd/lockstep/internal/cli"},
	"cmd/lockstep/internal/cli":       {"text", "api/client", "transport", "kms"},
	"cmd/lockstep/internal/dev":       {"text", "platform", "api/client", "transport", "kms", "stream", "cmd/lockstep/internal/cli"},
	"cmd/lockstep/internal/statuscmd": {"status", "api/client", "kms", "cmd/lockstep/internal/cli", "kms/ceremony"},
	"cmd/lockstep/internal/keycmd":    {"text", "api/client", "kms", "cmd/lockstep/internal/cli"},
	"cmd/lockstep/internal/cryptocmd": {"text", "api/client", "kms", "cmd/lockstep/internal/cli"},
	"cmd/lockstep/internal/secretcmd": {"api/client", "kms", "cmd/lockstep/internal/cli"},
	"cmd/lockstep/internal/iamcmd":    {"auth/vocabulary", "api/client", "kms", "auth/policy", "cmd/lockstep/internal/cli"},

	"cmd/lockstep/internal/migratecmd": {"text", "awsenv", "platform", "auth/policy", "cmd/lockstep/internal/keycmd", "api/client", "kms", "cmd/lockstep/internal/cli"},
	"cmd/lockstep/internal/kubecmd":    {"platform", "stream", "api/client", "kms", "cmd/lockstep/internal/cli"},
	"cmd/lockstep/internal/volumecmd":  {"platform", "secret", "api/client", "kms", "cmd/lockstep/internal/cli"},

	// importable fakes and harnesses, for tests only
	"kms/service/servicetest": {"*"},
	"seal/tpm/tpmtest":        {"seal/tpm"},
	"auth/oidc/oidctest":      {},
	"api/rest/resttest":       {},
	"backup/place/s3test":     {},
	"integration":             {"*"},
	"integration/cluster":     {"*"},
	"integration/freeport":    {},
	"integration/released":    {},

	"integration/netns":  {},
	"integration/simnet": {},
	"integration/chaos": {"api/client", "backup", "integration/chaos/check", "kms", "kms/ceremony",
		"fsm", "server/offline", "transport"},
	"integration/chaos/check":     {},
	"integration/chaos/plant":     {"integration/chaos/check"},
	"integration/chaos/processes": {"*"},
	"integration/chaos/simulated": {"*"},
	"bench/chaos":                 {"*"},

	// programs that users copy
	"examples/encrypt-field": {"api/client", "kms"},
	"examples/encrypt-file":  {"api/client", "kms"},
	"examples/retry":         {"api/client", "kms"},
	"examples/sign-release":  {"api/client", "kms"},

	// measuring programs
	"bench/lab":      {},
	"bench/load":     {"bench/lab"},
	"bench/floor":    {},
	"bench/compare":  {"bench/lab"},
	"bench/audit":    {"bench/lab"},
	"bench/raft":     {"bench/lab"},
	"bench/replicas": {"integration/netns", "bench/lab"},
	"bench/reseal":   {"bench/lab"},
	"bench/restore":  {"bench/lab"},
	"bench/create":   {"bench/lab"},
	"bench/failover": {"bench/lab"},
	"bench/scale":    {"bench/lab"},
	"bench/lookup":   {"bench/lab", "audit", "audit/chain", "audit/index"},
}

// testOnly may be imported by tests and by each other, by nothing else.
var testOnly = []string{"seal/tpm/tpmtest", "kms/service/servicetest", "auth/oidc/oidctest", "api/rest/resttest", "backup/place/s3test", "integration", "integration/cluster", "integration/freeport", "integration/released",
	"integration/simnet", "integration/chaos", "integration/chaos/check", "integration/chaos/plant", "integration/chaos/processes", "integration/chaos/simulated", "bench/chaos"}

func TestImportRules(t *testing.T) {
	seen := map[string]bool{}
	err := filepath.WalkDir(".", func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() && path != "." && (strings.HasPrefix(d.Name(), ".") || d.Name() == "testdata") {
			return filepath.SkipDir
		}
		if d.IsDir() && filepath.ToSlash(path) == nested {
			return filepath.SkipDir
		}
		if d.IsDir() || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return nil
		}
		pkg := filepath.ToSlash(filepath.Dir(path))
		allowed, known := imports[pkg]
		if !known {
			t.Errorf("%s: package %s is not in the table imports of this file", path, pkg)
			return nil
		}
		seen[pkg] = true
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ImportsOnly)
		if err != nil {
			return err
		}
		for _, spec := range file.Imports {
			target, _ := strconv.Unquote(spec.Path.Value)
			ours, ok := strings.CutPrefix(target, module+"/")
			if !ok {
				if target == module {
					t.Errorf("%s imports the module root", path)
				}
				continue
			}
			if !slices.Contains(allowed, "*") && !slices.Contains(allowed, ours) {
				t.Errorf("%s: %s may not import %s", path, pkg, ours)
			}
			if slices.Contains(testOnly, ours) && !slices.Contains(testOnly, pkg) {
				t.Errorf("%s: %s is for tests and may not be imported by %s", path, ours, pkg)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if len(seen) < 10 {
		t.Fatalf("only %d packages were found: the walk does not see the module", len(seen))
	}
}

// The map in docs/architecture.md shows every package of the product, by its path or the end of it.
func TestArchitectureShowsEveryPackage(t *testing.T) {
	page, err := os.ReadFile("docs/architecture.md")
	if err != nil {
		t.Fatal(err)
	}
	drawn, _, _ := strings.Cut(string(page), "\nImports run one way.")
	for pkg := range imports {
		top, _, _ := strings.Cut(pkg, "/")
		if top != "bench" && top != "examples" && !slices.Contains(testOnly, pkg) && !regexp.MustCompile(`\b`+path.Base(pkg)+`\b`).MatchString(drawn) {
			t.Errorf("docs/architecture.md does not say what %s is for", pkg)
		}
	}
}

// CONTRIBUTING.md says where a change begins: that is there.
func TestChangesBeginWhereContributingSays(t *testing.T) {
	page, err := os.ReadFile("CONTRIBUTING.md")
	if err != nil {
		t.Fatal(err)
	}
	_, table, _ := strings.Cut(string(page), "\n## How do I add")
	table, _, _ = strings.Cut(table, "\n## ")
	named := regexp.MustCompile("`((?:[a-z]+/)+[a-z]+(?:\\.go|\\.md)?)`").FindAllStringSubmatch(table, -1)
	if len(named) < 20 {
		t.Fatalf("%d files are named", len(named))
	}
	for _, name := range named {
		if _, err := os.Stat(name[1]); err != nil {
			t.Error(err)
		}
	}
}

// TestNestedModule holds the nested module to what excuses it from the import table: it is a module of its own, and
// it neither requires the product's module nor imports a package of it.
func TestNestedModule(t *testing.T) {
	files := 0
	err := filepath.WalkDir(nested, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || !strings.HasSuffix(path, ".go") {
			return err
		}
		files++
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ImportsOnly)
		if err != nil {
			return err
		}
		for _, spec := range file.Imports {
			target, _ := strconv.Unquote(spec.Path.Value)
			if (target == module || strings.HasPrefix(target, module+"/")) && !strings.HasPrefix(target, module+"/"+nested+"/") {
				t.Errorf("%s imports %s", path, target)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if files == 0 {
		t.Error("the nested module has no source file")
	}
	goMod, err := os.ReadFile(filepath.Join(nested, "go.mod"))
	if err != nil {
		t.Fatal(err)
	}
	if !strings.HasPrefix(string(goMod), "module "+module+"/"+nested+"\n") || strings.Contains(string(goMod), "replace") {
		t.Errorf("%s/go.mod names another module or replaces one", nested)
	}
}

// mostOfFile is how many lines a file may have, tests and generated files aside, so that a reader can know it whole.
const mostOfFile = 599

func TestFileSizes(t *testing.T) {
	for pkg := range imports {
		files, err := filepath.Glob(filepath.Join(filepath.FromSlash(pkg), "*.go"))
		if err != nil {
			t.Fatal(err)
		}
		for _, file := range files {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			if strings.HasSuffix(file, "_test.go") || strings.HasPrefix(string(text), "// Code generated ") {
				continue
			}
			if n := strings.Count(string(text), "\n"); n > mostOfFile {
				t.Errorf("%s has %d lines, and a file has %d at most: take out what is about something else", file, n, mostOfFile)
			}
		}
	}
}

// The gate serves every operation and knows none: what is special to one stands where that is bound.
func TestGateNamesNoOperation(t *testing.T) {
	files, err := filepath.Glob("kms/gate/*.go")
	if err != nil || len(files) < 10 {
		t.Fatal(len(files), err)
	}
	for _, file := range files {
		parsed, err := parser.ParseFile(token.NewFileSet(), file, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		ast.Inspect(parsed, func(n ast.Node) bool {
			if s, ok := n.(*ast.SelectorExpr); ok {
				if x, ok := s.X.(*ast.Ident); ok && x.Name == "kms" && strings.HasPrefix(s.Sel.Name, "Op") && s.Sel.Name != "Operation" {
					t.Errorf("%s names kms.%s: make it an option of gate.Use", file, s.Sel.Name)
				}
			}
			return true
		})
	}
}
