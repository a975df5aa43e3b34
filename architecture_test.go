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

	"github.com/lockstep-kms/lockstep/internal/testutil/manual"
)

const module = "github.com/lockstep-kms/lockstep"

// nested is the directory of a module beside the product's: tests with clients of others, which reach the product
// through its command line and its doors, and import nothing of it.
const nested = "integration/clients"

// floors lists the top-level folders. A folder imports only itself and the folders after it.
var floors = []string{
	"cmd", "bench", "examples", "integration", "server", "api", "service", "fsm",
	"auth", "seal", "storage", "transport", "audit", "internal", "kms",
}

// public lists the packages that other modules may import.
var public = []string{"api/client", "api/wire", "kms", "kms/ceremony", "kms/redact"}

// A rule limits the imports of some packages further than floors does. A pattern that ends in "/..." includes the
// packages below it.
type rule struct {
	packages []string
	only     []string // the packages of this module that they may import
	why      string
}

var rules = []rule{
	{public, public, "programs of users must not depend on internal packages"},
	{[]string{"examples/..."}, public, "users copy the examples"},
	{
		[]string{"api/..."},
		[]string{"api/...", "service/gate", "service/validate", "service/paging", "service/crypto", "service/keys",
			"service/iam", "service/secrets", "service/mounts", "service/vaultrules", "auth/...", "internal/...",
			"kms/..."},
		"doors reach the state and the key material only through the gate",
	},
	{
		[]string{"service/..."},
		[]string{"service/...", "fsm/...", "auth/...", "seal/...", "audit/...", "internal/...", "kms/..."},
		"operations know neither the disk nor the network",
	},
	{
		[]string{"server/cluster/..."},
		[]string{"server/cluster/...", "fsm/...", "storage", "transport", "internal/tick", "internal/platform",
			"internal/sitename"},
		"replication handles sealed records and never has a key",
	},
	{[]string{"fsm"}, []string{"storage", "internal/parallel"}, "the state machine never has a key"},
	{
		[]string{"auth/policy", "auth/sigv4", "auth/oidc", "auth/limit"},
		[]string{"internal/text", "internal/egress", "internal/dial"},
		"the code that judges strangers' input can be reviewed alone",
	},
	{
		[]string{"api/names", "api/allow"},
		[]string{"api/names", "auth/builtin", "auth/vocabulary", "internal/...", "kms/..."},
		"names and rights are worked out by calls that the caller may make",
	},
	{
		[]string{"api/callers"}, []string{"api/names", "api/status", "internal/...", "kms/..."},
		"failures are explained by calls that the person may make",
	},
	{[]string{"audit/verify", "audit/chain"}, []string{"audit/chain"}, "the verifier must not trust the writer's code"},
	{
		[]string{"cmd/lockstep/internal/..."},
		[]string{"cmd/lockstep/internal/...", "api/client", "api/wire", "api/status", "auth/policy", "auth/vocabulary",
			"api/names", "api/allow", "api/callers", "auth/builtin", "audit/chain", "audit/verify", "transport",
			"internal/...", "kms/..."},
		"client commands reach a node only through its API",
	},
}

// exceptions lists what single packages may import although a rule forbids it.
var exceptions = map[string][]string{
	// This package adds no dependency, and none of its types is part of the client's API.
	"api/client": {"internal/dial"},
	// These commands read the files of backups and of stopped nodes.
	"cmd/lockstep/internal/backupcmd": {"server/backup/...", "server/offline", "storage", "fsm/level"},
	// This one copies objects as a client of two KMIP servers.
	"cmd/lockstep/internal/kmipcmd": {"api/kmip/ttlv"},
	// These check the names of providers and the keys of holders before they ask for shares.
	"cmd/lockstep/internal/operatorcmd": {"seal/provider", "seal/recipient"},
	// This one checks a backup destination as a node will.
	"cmd/lockstep/internal/setupcmd": {"server/backup/store"},
}

// A privilege is something that only a few places of the product may do. An auditor starts at these places.
type privilege struct {
	to      string
	through []string // functions that are named, fields that are set, or types that an expression has
	only    []string // DIRECTORY, DIRECTORY/FILE or DIRECTORY/FILE:FUNCTION
}

var privileges = []privilege{
	{
		"propose a transaction, which needs an audit intent",
		[]string{"service/gate.Node.Propose", "server/cluster.Node.ProposeRecorded"},
		[]string{"service/gate/propose.go", "server/adapt.go",
			// These call cluster.Node.Propose, which writes the intent.
			"server/ceremonies/init.go:proposeFirstRecords", "server/node.go:activateSealConfig",
			"server/rejoin/ancestor.go:DropExpiredAncestor"},
	},
	{
		"hold the root key and the keyring",
		[]string{"seal.Barrier"},
		[]string{"seal", "seal/provider/wrapper.go", "service/catalog", "service/catalog/recordid",
			"service/gate/shares.go", "service/iam/first.go", "service/iam/recovery.go",
			"service/operator/autounseal.go", "service/operator/rekey.go", "server/ceremonies/failover.go",
			"server/ceremonies/init.go", "service/operator/rekey_autounseal.go",
			"server/node.go", "server/sponsor.go", "server/unattended.go", "server/autounseal/autounseal.go",
			"server/peerunseal", "server/backup/staged.go", "server/backup/archive/archive.go"},
	},
	{
		"read or write a record of key material",
		[]string{"service/catalog.Material"},
		[]string{"service/catalog/codec.go", "service/catalog/kinds.go", "service/catalog/session.go",
			"service/catalog/effects.go", "service/keys/import.go",
			"service/keys/moved.go", "service/keys/keys.go:writeMaterial", "service/merge/materials.go"},
	},
	{
		"use opened key material",
		[]string{"service/material.Key", "service/material.InnerLayer", "service/catalog.View.Decrypt",
			"service/catalog.View.DecryptAt"},
		[]string{"service/material", "service/catalog/decrypt.go", "service/catalog/session.go",
			"service/catalog/stores.go", "service/crypto/crypto.go", "service/crypto/external.go",
			"service/crypto/moved.go", "service/crypto/sign.go", "service/crypto/transit.go",
			"service/crypto/transit_public.go", "service/crypto/transit_sign.go", "service/crypto/xks.go",
			"service/crypto/versions.go", "service/secrets/values.go", "service/merge/secrets.go"},
	},
	{
		"open a record of any kind",
		[]string{"service/catalog.View.Open", "service/catalog.OpenVersion"},
		[]string{"service/catalog", "service/gate/change.go:Record", "service/iam/auth_mounts.go:listAuthMounts",
			"service/keys/grants.go:liveGrant", "service/keys/moved.go:keepHMACKey", "service/merge/records.go",
			"server/backup/differences.go:eachChanged"},
	},
	{
		"address the record of a secret's value",
		[]string{"service/catalog/recordid.IDs.SecretValue"},
		[]string{"service/catalog/secrets.go", "service/secrets/values.go", "service/secrets/versions.go",
			"service/merge/secrets.go", "service/catalog/effects.go"},
	},
	{
		"make a request that is not authorized",
		[]string{"service/gate.Gate.Background", "service/gate.Gate.BackgroundIn",
			"service/gate.Request.BackgroundForCaller", "service/gate.Request.Aside"},
		[]string{"service/gate/arrival.go", "service/gate/background.go", "service/iam/recovery.go",
			"service/iam/sweep.go", "service/iam/usage.go", "service/keys/arrival.go",
			"service/keys/schedule", "service/keys/usage.go", "service/merge/merge.go", "service/objects/fetches.go",
			"service/merge/review.go", "service/approval/requests.go:Sweep", "service/gate/approval.go:UseApproval",
			"service/operator/anchors.go", "service/operator/reseal.go", "server/ceremonies/submission.go",
			"service/merge/rejoin.go:remindFor", "service/operator/discard.go:completeDiscard",
			"service/approval/cancel.go:cancelRejectedFirst",
			"service/operator/rekey_autounseal.go:keepAutoUnseal"},
	},
	{
		"read the catalog without a request",
		[]string{"service/catalog.Catalog.View", "service/catalog.Catalog.Pin"},
		[]string{"service/catalog", "service/gate", "service/service.go", "service/keys/schedule/schedule.go",
			"service/keys/usage.go", "service/operator/rekey.go", "service/operator/reseal.go", "server/accounts.go",
			"server/arrival.go", "server/keystores.go", "server/metrics.go", "server/parts.go", "server/sponsor.go",
			"server/kmip.go:knowsKMIPClient", "server/ceremonies/collect.go:Seal", "server/ceremonies/collect.go:Open",
			"server/watch.go", "server/anchor/anchor.go", "server/backup/backup.go", "server/backup/staged.go",
			"server/limits.go"},
	},
	{
		"delete a record of any kind",
		[]string{"fsm.Write.Delete", "service/catalog.View.Delete"},
		[]string{"fsm/command.go", "service/catalog/view.go:Delete", "service/gate/change.go:Delete",
			"service/gate/change.go:Destroy", "server/ceremonies/init.go:firstTransaction",
			"server/backup/backup.go:dropStagedParts", "server/backup/previous.go:liftFence",
			"fsm/ancestors.go:DropAncestors", "service/catalog/approvals.go:PutApprovers",
			"service/catalog/discard.go"},
	},
	{
		"change the approvers, or apply a setting without their approval",
		[]string{"service/catalog.View.PutApprovers", "service/gate.Change.MergedWithShares"},
		[]string{"service/approval/config.go:configure", "service/merge"},
	},
	{
		"delete the record of key material or of a secret's value",
		[]string{"service/gate.Change.Destroy"},
		[]string{"service/keys/import.go:deleteMaterial", "service/secrets/versions.go:destroyValue",
			"service/objects/states.go:Erase"},
	},
	{
		"destroy key material",
		[]string{"service/keys.deleteMaterial", "service/keys.dropMaterial"},
		[]string{"service/keys/import.go:deleteImported", "service/keys/import.go:dropMaterial",
			"service/keys/steps.go"},
	},
	{
		"decide that a key or its material is due to be destroyed",
		[]string{"service/keys.DestroyStep", "service/keys.ExpireStep"},
		[]string{"service/keys/schedule/schedule.go:nextStep"},
	},
	{
		"read a KMIP object's value",
		[]string{"service/catalog.View.Object"},
		[]string{"service/objects", "service/keys/schedule/objects.go:eraseObject"},
	},
	{
		"erase a KMIP object",
		[]string{"service/objects.Erase"},
		[]string{"service/keys/schedule/objects.go:eraseObject"},
	},
	{
		"destroy a secret's value",
		[]string{"service/secrets.destroyValue"},
		[]string{"service/secrets/secrets.go:Bind", "service/secrets/versions.go:destroy",
			"service/secrets/versions.go:makeRoom"},
	},
	{
		"delete the state that a node had before it rejoined",
		[]string{"storage.Dir.RemoveAside"},
		[]string{"server/rejoin/former.go:RemoveExpired"},
	},
}

// outsideCore lists, by reason, the packages of a node that ARCHITECTURE.md leaves out of the trusted core.
var outsideCore = map[string][]string{
	"they reach the state only through the core, which authenticates, authorizes and audits": {"api/..."},
	"they define and check messages, on which the core decides": {
		"kms", "kms/ceremony", "kms/redact", "service/validate", "service/paging", "server/kmserr"},
	"they only delay or refuse work": {
		"auth/limit", "internal/fairqueue", "internal/connlimit", "internal/limits", "server/disk", "server/memory"},
	"they carry or search audit records that are already chained, so verification detects damage": {
		"audit/index", "audit/seekgzip", "audit/sink"},
	"it holds only encrypted backups, which the core verifies and selects for deletion": {"server/backup/store"},
	"they read settings and text, which the core validates": {
		"server/settings", "internal/awsenv", "internal/text", "internal/jsoncheck", "internal/sitename",
		"internal/envfile", "internal/yamlfile"},
	"they only report or advise": {"service/usage", "internal/phrase",
		"server/logs", "server/metrics", "auth/vocabulary", "internal/nonblock", "internal/trace", "internal/version"},
	"they are generic loops and timers": {"internal/listing", "internal/parallel", "internal/tick"},
}

func matches(pkg string, patterns []string) bool {
	return slices.ContainsFunc(patterns, func(p string) bool {
		tree, ok := strings.CutSuffix(p, "/...")
		return pkg == tree || ok && strings.HasPrefix(pkg, tree+"/")
	})
}

// forTests reports whether a package is a fake or a harness, which the product must not import.
func forTests(pkg string) bool {
	return strings.HasSuffix(pkg, "test") ||
		matches(pkg, []string{"integration/...", "bench/...", "internal/testutil/..."})
}

func floor(pkg string) int {
	top, _, _ := strings.Cut(pkg, "/")
	return slices.Index(floors, top)
}

// importGraph returns the packages of this module, each with the packages of this module that it imports outside of
// its tests.
func importGraph(t *testing.T) map[string][]string {
	t.Helper()
	graph := map[string][]string{}
	err := filepath.WalkDir(".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		hidden := name != "." && strings.HasPrefix(d.Name(), ".")
		otherModule := slices.Contains([]string{nested, "deploy/tools"}, filepath.ToSlash(name))
		if d.IsDir() && (hidden || d.Name() == "testdata" || otherModule) {
			return filepath.SkipDir
		}
		if d.IsDir() || !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") {
			return nil
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.ImportsOnly)
		if err != nil {
			return err
		}
		pkg := filepath.ToSlash(filepath.Dir(name))
		imports := graph[pkg]
		for _, spec := range file.Imports {
			target, _ := strconv.Unquote(spec.Path.Value)
			if ours, ok := strings.CutPrefix(target, module+"/"); ok && !slices.Contains(imports, ours) {
				imports = append(imports, ours)
			}
		}
		graph[pkg] = imports
		return nil
	})
	if err != nil || len(graph) < 10 {
		t.Fatalf("%d packages were found: %v", len(graph), err)
	}
	return graph
}

func TestImportRules(t *testing.T) {
	for pkg, imports := range importGraph(t) {
		if floor(pkg) < 0 {
			t.Errorf("%s is in none of the folders %v", pkg, floors)
		}
		if matches(pkg, []string{"kms/..."}) && !slices.Contains(public, pkg) {
			t.Errorf("%s is internal, and kms/ holds only public packages", pkg)
		}
		for _, target := range imports {
			if floor(target) < floor(pkg) && pkg != "service/servicetest" { // That harness serves real doors.
				t.Errorf("%s may not import %s, which is on a higher floor", pkg, target)
			}
			if forTests(pkg) {
				continue
			}
			if forTests(target) {
				t.Errorf("%s may not import %s, which is for tests", pkg, target)
			}
			for _, r := range rules {
				if matches(pkg, r.packages) && !matches(target, r.only) && !matches(target, exceptions[pkg]) {
					t.Errorf("%s may not import %s: %s", pkg, target, r.why)
				}
			}
		}
	}
}

// The architecture page names every package of the product, by its path or the last element of it.
func TestArchitectureShowsEveryPackage(t *testing.T) {
	page, err := os.ReadFile("ARCHITECTURE.md")
	if err != nil {
		t.Fatal(err)
	}
	drawn, _, _ := strings.Cut(string(page), "\nImports run one way.")
	for pkg := range importGraph(t) {
		named := regexp.MustCompile(`\b` + path.Base(pkg) + `\b`).MatchString(drawn)
		isLeaf := strings.Contains("/"+pkg, "/internal/") // Its package comment says it.
		if !named && !isLeaf && !forTests(pkg) && !strings.HasPrefix(pkg, "examples/") {
			t.Errorf("ARCHITECTURE.md does not say what %s is for", pkg)
		}
	}
}

// CONTRIBUTING.md says where a change begins: that is there.
func TestChangesBeginWhereContributingSays(t *testing.T) {
	table := manual.Section(t, "CONTRIBUTING.md", "How do I add ...")
	named := regexp.MustCompile("`((?:[\\w-]+/)+[\\w.-]+|[\\w-]+\\.(?:go|md))`").FindAllStringSubmatch(table, -1)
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
	for pkg := range importGraph(t) {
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
			betweenSteps := strings.Count(string(text), "\n\n\t") // Blank lines inside a declaration are free.
			if n := strings.Count(string(text), "\n") - betweenSteps; n > mostOfFile {
				t.Errorf("%s has %d lines, and a file has %d at most: take out what is about something else", file, n, mostOfFile)
			}
		}
	}
}

// The gate serves every operation and knows none: what is special to one stands where that is bound.
func TestGateNamesNoOperation(t *testing.T) {
	files, err := filepath.Glob("service/gate/*.go")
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
					t.Errorf("%s names kms.%s: make it an option of gate.Handler", file, s.Sel.Name)
				}
			}
			return true
		})
	}
}
