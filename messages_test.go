package lockstep_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// mayReadMessages lists the functions that may look into a message, and whose message that is.
var mayReadMessages = map[string]string{
	"api/client.responseError": "release 9 gives a failed check-and-set no reason",

	"api/client.neverSent":                  "crypto/tls",
	"api/kmip.logHandshake":                 "crypto/tls",
	"cmd/lockstep/internal/kmipcmd.connect": "crypto/tls",
	"internal/connlimit.failureReason":      "crypto/tls",
	"api/status.connectionKind":             "crypto/x509 and net/http",
	"api/door.decodeError":                  "encoding/json",
	"internal/jsoncheck.Object":             "encoding/json",
	"storage.lacksSpace":                    "bbolt",
	"server/backup/store.Purge":             "S3",

	"cmd/lockstep/internal/migratecmd.findFixedTokens":    "Vault",
	"cmd/lockstep/internal/migratecmd.exportWrapped":      "Vault",
	"cmd/lockstep/internal/migratecmd.withWrappingAdvice": "Vault",
	"cmd/lockstep/internal/migratecmd.removeTemporaryKey": "Vault",

	// These depend on no wording.
	"api/console.splitCommands":                         "it sets quoted commands in another font",
	"api/status.Placeholders":                           "it reads a template",
	"cmd/lockstep/internal/cryptocmd.withCiphertextKey": "it avoids repeating a key's ID",
	"cmd/lockstep/internal/iamcmd.warnOf":               "it avoids repeating what the user typed",
}

var (
	// messageText matches an expression that holds text for people.
	messageText = regexp.MustCompile(`\.Error\(\)|OneLine\(|` +
		`\.(\w*Message|How|Text|Advice|Warning|Error|Reason|Trouble)\b|^(message|said|why|gap|warning)$`)
	searches = regexp.MustCompile(`^(strings|bytes)\.(Contains|HasPrefix|HasSuffix|Cut|CutPrefix|CutSuffix|Index)$`)
	matchers = regexp.MustCompile(`\.(Match|MatchString|FindString\w*)$`)
	words    = regexp.MustCompile(`[A-Za-z]`)
	sentence = regexp.MustCompile(`[a-z] [a-z]`)
)

// readsMessage reports whether a node looks for words in a message.
func readsMessage(n ast.Node) bool {
	isMessage := func(e ast.Expr) bool { return messageText.MatchString(types.ExprString(e)) }
	isLiteral := func(e ast.Expr, like *regexp.Regexp) bool {
		l, ok := e.(*ast.BasicLit)
		return ok && like.MatchString(l.Value)
	}

	switch n := n.(type) {
	case *ast.CallExpr:
		name := types.ExprString(n.Fun)
		if searches.MatchString(name) {
			_, literal := n.Args[1].(*ast.BasicLit)
			return isMessage(n.Args[0]) && (!literal || isLiteral(n.Args[1], words))
		}
		return matchers.MatchString(name) && len(n.Args) > 0 && isMessage(n.Args[0])
	case *ast.BinaryExpr:
		return (n.Op == token.EQL || n.Op == token.NEQ) && isMessage(n.X) && isLiteral(n.Y, sentence)
	}
	return false
}

func TestReadsMessage(t *testing.T) {
	for source, want := range map[string]bool{
		`strings.Contains(err.Error(), "not trusted")`: true,
		`strings.HasPrefix(d.How, phrase.Undo)`:        true,
		`denial().FindStringSubmatch(f.ErrorMessage)`:  true,
		`e.Message == "no such key"`:                   true,
		`strings.Cut(e.Message, ". ")`:                 false,
		`strings.HasPrefix(name, "alias/")`:            false,
		`e.Reason == "node_busy"`:                      false,
	} {
		e, err := parser.ParseExpr(source)
		if err != nil || readsMessage(e) != want {
			t.Errorf("%s: got %t, %v; want %t", source, !want, err, want)
		}
	}
}

// A message can be reworded at any time. Decide by kms.Error's Code and Reason, by a type, or by a field.
func TestNothingDecidesByOurOwnMessages(t *testing.T) {
	found := map[string]bool{}
	err := fs.WalkDir(os.DirFS("."), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		isForTests := slices.Contains([]string{"integration", "bench", "testutil", "testdata"}, d.Name()) ||
			strings.HasSuffix(d.Name(), "test")
		if d.IsDir() && (isForTests || (name != "." && d.Name()[0] == '.')) {
			return fs.SkipDir
		}
		if path.Ext(name) != ".go" || strings.HasSuffix(name, "_test.go") {
			return nil
		}

		files := token.NewFileSet()
		file, err := parser.ParseFile(files, name, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		for _, decl := range file.Decls {
			where := path.Dir(name)
			if f, ok := decl.(*ast.FuncDecl); ok {
				where += "." + f.Name.Name
			}
			for n := range ast.Preorder(decl) {
				if !readsMessage(n) {
					continue
				}
				found[where] = true
				if mayReadMessages[where] == "" {
					t.Errorf("%s: %s looks into a message: %s", files.Position(n.Pos()), where,
						types.ExprString(n.(ast.Expr)))
				}
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	for where := range mayReadMessages {
		if !found[where] {
			t.Errorf("%s no longer looks into a message: remove it from the list", where)
		}
	}
}
