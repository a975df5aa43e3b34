package main

import (
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/spf13/pflag"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/internal/testutil/manual"
)

// shellWords splits a command line as a shell does, up to the end of its first command.
func shellWords(line string) []string {
	var all []string
	for _, word := range regexp.MustCompile(`(?:'[^']*'|"[^"]*"|[^\s'"|<>;&#)]|\S#)+|[|<>;&#)]`).FindAllString(line, -1) {
		if strings.ContainsAny(word[:1], "|<>;&#)") {
			break
		}
		all = append(all, strings.NewReplacer("'", "", `"`, "").Replace(word))
	}
	return all
}

// validateCommandLine checks the part of a command line after the word lockstep. Unless whole is set, the command is
// only mentioned and may lack arguments.
func validateCommandLine(line string, whole bool) error {
	root := newRootCommand(cli.SystemStreams())
	root.InitDefaultCompletionCmd() // as Execute does
	cmd, rest, err := root.Find(shellWords(line))
	if err != nil {
		return err
	}
	cli.AcceptDays(cmd)
	for i := 1; i < len(rest); i++ {
		flag := cmd.Flags().Lookup(strings.TrimPrefix(rest[i-1], "--"))
		if flag != nil && flag.Value.Type() == "int" && numberPlaceholder.MatchString(rest[i]) {
			rest[i] = "1"
		}
	}
	if err := cmd.ParseFlags(rest); errors.Is(err, pflag.ErrHelp) {
		return nil
	} else if err != nil {
		return err
	}
	args := cmd.Flags().Args()
	if whole || cmd.HasSubCommands() && len(args) > 0 {
		return cmd.ValidateArgs(args)
	}
	return nil
}

// numberPlaceholder matches a shell variable or a word in capitals, which a page may write for a number.
var numberPlaceholder = regexp.MustCompile(`^(\$\w+|[A-Z]+)$`)

// pages returns every documentation page of the repository, keyed by relative path.
func pages(t *testing.T) map[string]string {
	t.Helper()
	all := map[string]string{}
	if err := filepath.WalkDir("../..", func(path string, d fs.DirEntry, err error) error {
		if err == nil && filepath.Ext(path) == ".md" {
			text, readErr := os.ReadFile(path)
			all[path], err = string(text), readErr
		}
		return err
	}); err != nil {
		t.Fatal(err)
	}
	return all
}

// Every link between pages leads to an existing file, and to an existing heading if it names one.
func TestPagesLinkToWhatIsThere(t *testing.T) {
	all := pages(t)
	headings := map[string]bool{}
	heading := regexp.MustCompile(`(?m)^#+ (.*)$`)
	for path, text := range all {
		prose, _ := manual.Split(text)
		for _, h := range heading.FindAllStringSubmatch(prose, -1) {
			anchor := regexp.MustCompile(`[^\w\- ]`).ReplaceAllString(strings.ToLower(h[1]), "")
			headings[path+"#"+strings.ReplaceAll(anchor, " ", "-")] = true
		}
	}
	links, seen := regexp.MustCompile(`(?m)(?:\]\(|^\[[^\]^]+\]: +)([^)\s]+)`), 0
	for path, text := range all {
		prose, _ := manual.Split(text)
		for _, link := range links.FindAllStringSubmatch(prose, -1) {
			file, anchor, named := strings.Cut(link[1], "#")
			if strings.Contains(link[1], "://") {
				continue
			}
			seen++
			to := path
			if file != "" {
				to = filepath.Join(filepath.Dir(path), file)
			}
			if _, err := os.Stat(to); err != nil || named && !headings[to+"#"+anchor] {
				t.Errorf("%s: nothing is at %s", path, link[1])
			}
		}
	}
	if seen < 200 {
		t.Errorf("only %d links were found", seen)
	}
}

// Every command line in a page is valid.
func TestPagesNameCommands(t *testing.T) {
	span := regexp.MustCompile("`lockstep ([^`]+)`")
	line := regexp.MustCompile(`(?m)(?:^|[\s(|"/])lockstep ([a-z].*)$`)
	seen := 0
	all := pages(t)
	delete(all, "../../CHANGELOG.md") // The changelog names removed commands.
	for path, text := range all {
		text = strings.ReplaceAll(text, "sudo -u lockstep ", "") // That names the user.
		validate := func(commands *regexp.Regexp, part string, whole bool) {
			for _, found := range commands.FindAllStringSubmatch(part, -1) {
				seen++
				if err := validateCommandLine(strings.NewReplacer("[", "", "]", "").Replace(found[1]),
					whole); err != nil {
					t.Errorf("%s: lockstep %s: %v", path, found[1], err)
				}
			}
		}

		prose, blocks := manual.Split(text)
		validate(span, prose, false) // Outside a code block, a command may be named without its arguments.
		for _, block := range blocks {
			// In the header of an age file, "-> lockstep" begins a stanza.
			validate(line, strings.NewReplacer("\\\n", " ", "-> lockstep", "").Replace(block.Code), true)
		}
	}
	if seen < 150 {
		t.Errorf("only %d commands were found", seen)
	}
}

// The versions that docs/integrations/README.md lists as tested match the versions that integration/clients builds
// with.
func TestIntegrationsNameTestedVersions(t *testing.T) {
	var used string
	for _, file := range []string{"go.mod", "generated/testdata/go.mod", "tools/tools_test.go", "cluster/programs.go"} {
		text, err := os.ReadFile("../../integration/clients/" + file)
		if err != nil {
			t.Fatal(err)
		}
		used += string(text)
	}
	versions := regexp.MustCompile(`\b\d+\.\d+\.\d+\b`).FindAllString(pages(t)["../../docs/integrations/README.md"], -1)
	for _, version := range versions {
		if !regexp.MustCompile(`v` + regexp.QuoteMeta(version) + `\b`).MatchString(used) {
			t.Errorf("no test builds with version %s", version)
		}
	}
	if len(versions) < 10 {
		t.Errorf("the page has the versions %q", versions)
	}
}

// Every message that docs/operations/troubleshooting.md quotes exists in the product. "..." in a message stands for a
// formatted value.
func TestTroubleshootingQuotesTheProduct(t *testing.T) {
	said := append(sourceStrings(t), syscall.ECONNREFUSED.Error(), syscall.EADDRINUSE.Error())
	quoted := 0
	for line := range strings.Lines(pages(t)["../../docs/operations/troubleshooting.md"]) {
		if !strings.HasPrefix(line, "| `") {
			continue
		}
		messages, _, _ := strings.Cut(strings.TrimPrefix(line, "| "), " |")
		for message := range strings.SplitSeq(strings.Trim(messages, "`"), "`, `") {
			quoted++
			if !slices.ContainsFunc(said, func(text string) bool { return strings.Contains(text, message) }) {
				t.Errorf("nothing says %q", message)
			}
		}
	}
	if quoted < 30 {
		t.Errorf("only %d messages were found", quoted)
	}
}

// sourceStrings returns the string literals in the product's code. Concatenated strings are joined, and "..." replaces
// formatted values.
func sourceStrings(t *testing.T) []string {
	t.Helper()
	verb := regexp.MustCompile(`%[-+# 0-9.]*[a-zA-Z]`)
	var all []string
	var value func(ast.Expr) string
	value = func(e ast.Expr) string {
		switch e := e.(type) {
		case *ast.BasicLit:
			if text, err := strconv.Unquote(e.Value); e.Kind == token.STRING && err == nil {
				return verb.ReplaceAllString(text, "...")
			}
		case *ast.BinaryExpr:
			if e.Op == token.ADD {
				return value(e.X) + value(e.Y)
			}
		}
		return "..."
	}
	err := filepath.WalkDir("../..", func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && (d.Name() == "testdata" || d.Name() == "integration" || d.Name() == ".git"):
			return filepath.SkipDir
		case filepath.Ext(path) != ".go" || strings.HasSuffix(path, "_test.go"):
			return nil
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		ast.Inspect(file, func(n ast.Node) bool {
			e, ok := n.(ast.Expr)
			if ok {
				all = append(all, value(e))
			}
			_, sum := n.(*ast.BinaryExpr)
			return !sum || value(e) == "..."
		})
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}
