package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"slices"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"
	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/internal/testutil/need"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestMain(m *testing.M) {
	_ = flag.Set("test.parallel", "8") // Many of these tests mostly wait. The -parallel flag overrides this value.
	debug.SetGCPercent(400)
	testscript.Main(cleanTests{m}, map[string]func(){"lockstep": main, "age-plugin-lockstep": main})
}

// cleanTests cleans the environment only for the tests. TestMain also runs the commands, which must keep theirs.
type cleanTests struct{ *testing.M }

func (m cleanTests) Run() int {
	need.CleanEnvironment()
	return m.M.Run()
}

func TestScripts(t *testing.T) {
	t.Parallel()
	testscript.Run(t, testscript.Params{Dir: "testdata/script", RequireExplicitExec: true})
}

// These scripts run with a real service behind the doors.
func TestScriptsWithAService(t *testing.T) {
	t.Parallel()
	testscript.Run(t, testscript.Params{Dir: "testdata/service", RequireExplicitExec: true, Setup: func(e *testscript.Env) error {
		cluster := servicetest.New(t)
		s := httptest.NewServer(handler(&node{}, cluster.Node(servicetest.Options{}).Service))
		e.Defer(s.Close)
		e.Setenv("LOCKSTEP_ADDR", s.URL)
		e.Setenv("LOCKSTEP_ACCESS_KEY_ID", cluster.Root.AccessKeyID)
		e.Setenv("LOCKSTEP_SECRET_ACCESS_KEY", cluster.Root.Secret)
		return nil
	}})
}

// lockstep runs one command line and returns its exit status and output.
func lockstep(t *testing.T, env map[string]string, stdin string, args ...string) (code int, stdout, stderr string) {
	t.Helper()
	var out, errs bytes.Buffer
	code = run(context.Background(), args, cli.Streams{In: strings.NewReader(stdin), Out: &out, Err: &errs,
		Env: func(name string) string { return env[name] }})
	if code != 0 && (!strings.HasPrefix(errs.String(), "lockstep: ") || strings.Count(errs.String(), "\n") != 1) {
		t.Errorf("%q: standard error is not one line that begins with lockstep: %q", args, errs.String())
	}
	return code, out.String(), errs.String()
}

// visitRunnable calls visit for every command that is not just a group of subcommands.
func visitRunnable(cmd *cobra.Command, visit func(*cobra.Command)) {
	if !cmd.HasSubCommands() || cmd.Annotations[cli.OperationKey] != "" {
		visit(cmd)
	}
	for _, child := range cmd.Commands() {
		visitRunnable(child, visit)
	}
}

func TestEveryOperationHasACommand(t *testing.T) {
	have := map[string]bool{}
	visitRunnable(newRootCommand(cli.SystemStreams()), func(cmd *cobra.Command) {
		for name := range strings.FieldsSeq(cmd.Annotations[cli.OperationKey]) {
			have[name] = true
		}
	})
	for _, op := range kms.Operations {
		if !have[op.Name] {
			t.Errorf("no command calls %s: add one to a package in internal", op.Name)
		}
	}
	for _, rt := range wire.SystemRoutes() {
		if rt.Name != wire.OpenAPI && !have[rt.Name] {
			t.Errorf("no command calls %s", rt.Name)
		}
	}
}

// offlineCommands lists the commands that contact no node, although their sibling commands do.
var offlineCommands = []string{"lockstep audit verify", "lockstep file identity", "lockstep file recipient",
	"lockstep operator auto-unseal key-file",
	"lockstep operator fsck", "lockstep operator recover", "lockstep operator snapshot inspect",
	"lockstep operator snapshot verify", "lockstep policy lint", "lockstep volume close"}

func TestEveryCommandExplainsItself(t *testing.T) {
	visitRunnable(newRootCommand(cli.SystemStreams()), func(cmd *cobra.Command) {
		if cmd.Short == "" || strings.HasSuffix(cmd.Short, ".") {
			t.Errorf("%s: short help %q", cmd.CommandPath(), cmd.Short)
		}
		if cmd.Example == "" && cmd.HasParent() && cmd.Parent().Name() != "completion" && cmd.Name() != "help" && cmd.Parent().Name() != "dev" {
			t.Errorf("%s has no example", cmd.CommandPath())
		}
		if client := cmd.InheritedFlags().Lookup("addr"); client != nil && cmd.Annotations[cli.OperationKey] == "" &&
			!slices.Contains(offlineCommands, cmd.CommandPath()) {
			t.Errorf("%s does not say by cli.Calls what it calls", cmd.CommandPath())
		}
		if ops := cmd.Annotations[cli.OperationKey]; ops != "" && cmd.InheritedFlags().Lookup("output") == nil && cmd.Flags().Lookup("output") == nil {
			t.Errorf("%s has no -o", cmd.CommandPath())
		}
	})
}

// Every cluster setting is explained in the command's help and in the documentation.
func TestSettingsOfTheClusterAreExplained(t *testing.T) {
	_, help, _ := lockstep(t, nil, "", "setting", "--help")
	page, err := os.ReadFile("../../docs/reference/configuration.md")
	if err != nil {
		t.Fatal(err)
	}
	for name := range kms.Settings {
		if !strings.Contains(help, name) {
			t.Errorf("'lockstep setting --help' does not explain %s", name)
		}
		if !strings.Contains(string(page), "\n\n`"+name+"` ") {
			t.Errorf("docs/reference/configuration.md has no paragraph that begins with %s", name)
		}
	}
}

// A command that is shown in an example must parse.
func TestExamplesParse(t *testing.T) {
	visitRunnable(newRootCommand(cli.SystemStreams()), func(cmd *cobra.Command) {
		for line := range strings.Lines(strings.ReplaceAll(cmd.Example, "\\\n", " ")) {
			_, line, found := strings.Cut(strings.TrimSpace(line), "lockstep ")
			if !found {
				continue
			}
			args := shellWords(line)
			root := newRootCommand(cli.SystemStreams())
			found2, rest, err := root.Find(args)
			if err != nil || !strings.HasPrefix(found2.CommandPath(), cmd.CommandPath()) {
				t.Errorf("%q finds %v, %v", line, found2.CommandPath(), err)
				continue
			}
			cli.AcceptDays(found2)
			if err := found2.ParseFlags(rest); err != nil {
				t.Errorf("%q: %v", line, err)
			} else if err := found2.ValidateArgs(found2.Flags().Args()); err != nil {
				t.Errorf("%q: %v", line, err)
			}
		}
	})
}

// refusing returns the address of a node that rejects every caller as unauthenticated.
func refusing(t *testing.T) string {
	return serve(t, &node{refuse: map[*kms.Operation]error{kms.OpListKeys: kms.Errorf(kms.CodeUnauthenticated, "The request is not authenticated.")}})["LOCKSTEP_ADDR"]
}

func TestExitStatus(t *testing.T) {
	nobody := map[string]string{"LOCKSTEP_ADDR": "http://127.0.0.1:1"}
	tests := map[string]struct {
		env  map[string]string
		args string
		code int
		says string
	}{
		"no command":              {nil, "", 2, "a command is missing"},
		"unknown command":         {nil, "frobnicate", 2, `no command "frobnicate"`},
		"no access key":           {map[string]string{"LOCKSTEP_ADDR": refusing(t)}, "key list", 1, "no access key is set: set LOCKSTEP_ACCESS_KEY_ID"},
		"in a group":              {nil, "init", 2, `'lockstep operator init'`},
		"in two groups":           {nil, "unseal", 2, `"lockstep operator unseal"`},
		"where to begin":          {nil, "", 2, "'lockstep dev'"},
		"what a group has":        {nil, "alias", 2, "create, delete, list"},
		"near miss":               {nil, "kex list", 2, `did you mean "lockstep key"?`},
		"unknown below":           {nil, "key frobnicate", 2, "'lockstep key --help'"},
		"group alone":             {nil, "operator", 2, "a command is missing"},
		"unknown flag":            {nil, "key list --frob", 2, "unknown flag: --frob"},
		"missing argument":        {nil, "key describe", 2, "KEY is missing"},
		"second argument missing": {nil, "alias create alias/a", 2, "KEY is missing"},
		"too many":                {nil, "key describe a b", 2, `too many arguments: "b"`},
		"bad output":              {nobody, "key list -o yaml", 2, "--output"},
		"bad address":             {map[string]string{"LOCKSTEP_ADDR": "node1"}, "key list", 2, "node1"},
		"bad wait":                {nobody, "key disable k --wait some", 2, "--wait"},
		"wait-timeout alone":      {nobody, "key disable k --wait-timeout 1s", 2, "--wait all"},
		"bad context":             {nobody, "encrypt k --context novalue", 2, "NAME=VALUE"},
		"context twice":           {nobody, "encrypt k --context a=1 --context a=2", 2, "NAME=VALUE"},
		"key without certificate": {map[string]string{"LOCKSTEP_CLIENT_KEY": "x"}, "key list", 2,
			"must be specified together"},
		"bad number":       {nobody, "random many", 2, "number of bytes"},
		"nobody listens":   {nobody, "key list", 1, "connection refused"},
		"no CA file":       {map[string]string{"LOCKSTEP_CACERT": "/nowhere/ca.pem"}, "key list", 1, "/nowhere/ca.pem"},
		"not base64":       {nobody, "decrypt %%%", 1, "argument is not base64"},
		"no input file":    {nobody, "encrypt k --in /nowhere/file", 1, "/nowhere/file"},
		"status of nobody": {nobody, "operator status", 1, "no node is responding"},
		"health of nobody": {nobody, "health", 1, "connection refused"},
		"no share":         {nobody, "operator unseal", 2, "no share"},

		"no key for policy":   {nobody, "key policy", 2, "KEY is missing"},
		"policy of two":       {nobody, "key policy put k f x", 2, `too many arguments: "x"`},
		"policy file":         {nobody, "key policy put k /nowhere/policy", 1, "/nowhere/policy"},
		"policy of nothing":   {nobody, "key policy put k", 1, "standard input contains no policy document"},
		"tag without a value": {nobody, "key tags add k team", 2, "NAME=VALUE"},
		"tag twice":           {nobody, "key tags add k a=1 a=2", 2, "NAME=VALUE"},
		"no tag":              {nobody, "key tags remove k", 2, "NAME is missing"},
		"days in words":       {nobody, "key schedule-deletion k --days many", 2, "--days"},
		"no region":           {nobody, "key replicate k", 2, "REGION is missing"},
		"no grantee":          {nobody, "grant create k --operation Encrypt", 2, "grantee"},
		"no operation":        {nobody, "grant create k --grantee arn:p", 2, "operation"},
		"bad constraint": {nobody,
			"grant create k --grantee arn:p --operation Encrypt --context-subset a", 2, "NAME=VALUE"},
		"retire nothing":     {nobody, "grant retire", 2, "--token"},
		"retire both ways":   {nobody, "grant retire --token t --key k --id g", 2, "--token"},
		"retire half a name": {nobody, "grant retire --key k", 2, "--id"},
		"no grant":           {nobody, "grant revoke k", 2, "GRANT-ID is missing"},
		"public key in what": {nobody, "key public-key k --format xml", 2, "--format"},
		"parameters in what": {nobody, "key import-parameters k --public-key p --token t --format jwk", 2,
			"--format"},
		"parameters to where":     {nobody, "key import-parameters k --token t", 2, "public-key"},
		"import of nothing":       {nobody, "key import k", 2, "material"},
		"import of no file":       {nobody, "key import k --material /nowhere/m", 1, "/nowhere/m"},
		"import type":             {nobody, "key import k --material - --type OLD", 2, "--type"},
		"expires in words":        {nobody, "key import k --material - --expires soon", 2, "--expires"},
		"expires before":          {nobody, "key import k --material - --expires -1h", 2, "--expires"},
		"no wrapped":              {nobody, "key import-material k --token t", 2, "wrapped"},
		"no token":                {nobody, "key import-material k --wrapped w", 2, "token"},
		"no such token":           {nobody, "key import-material k --wrapped - --token /nowhere/t", 1, "/nowhere/t"},
		"no signature":            {nobody, "verify k", 2, "signature"},
		"two signatures":          {nobody, "verify k c2ln --signature f", 2, "signature"},
		"signature no base64":     {nobody, "verify k %%% --algorithm ECDSA_SHA_256", 1, "base64"},
		"two inputs":              {nobody, "verify k --signature - --algorithm ECDSA_SHA_256", 2, "standard input"},
		"no mac":                  {nobody, "verify-mac k", 2, "mac"},
		"no pair spec":            {nobody, "generate-data-key-pair k", 2, "spec"},
		"no public key":           {nobody, "derive-shared-secret k", 2, "public-key"},
		"secret of no file":       {nobody, "derive-shared-secret k --public-key /nowhere/p", 1, "/nowhere/p"},
		"two ciphertexts":         {nobody, "decapsulate k c2ln --in f", 2, "used together"},
		"ciphertext no base64":    {nobody, "decapsulate k %%%", 1, "base64"},
		"text and file":           {nobody, "encrypt k --in f --plaintext-text t", 2, "used together"},
		"wait-timeout of a grant": {nobody, "grant revoke k g --wait-timeout 1s", 2, "--wait all"},
		"rotation without a word": {nobody, "key rotation", 2, "a command is missing"},
		"near miss below": {nobody, "key rotation enabel k", 2,
			`did you mean "lockstep key rotation enable"?`},
		"description without text": {nobody, "key update-description k", 2, "TEXT is missing"},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			code, _, stderr := lockstep(t, tt.env, "", strings.Fields(tt.args)...)
			if code != tt.code || !strings.Contains(stderr, tt.says) {
				t.Errorf("%d %q", code, stderr)
			}
			if strings.Contains(stderr, "--help") != (code == 2) {
				t.Errorf("the hint at --help: %q", stderr)
			}
		})
	}
}

func TestErrorsAreOneLine(t *testing.T) {
	if got := cli.OneLine(errors.Join(errors.New("first\r\n"), errors.New("second"))); got != "first; second" {
		t.Errorf("%q", got)
	}
}

func TestVersionAsJSON(t *testing.T) {
	code, stdout, _ := lockstep(t, nil, "", "version", "-o", "json")
	var b buildInfo
	if err := json.Unmarshal([]byte(stdout), &b); code != 0 || err != nil || b.Version == "" || b.Go == "" {
		t.Errorf("%d %s %v", code, stdout, err)
	}
}

// The private keys of certificates must not be readable by others, whatever the umask.
func TestCertificateFileModes(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "certs")
	for _, args := range [][]string{
		{"cert", "ca", "--out", dir},
		{"cert", "node", "node-0", "--host", "node-0", "--ca", dir, "--out", dir},
	} {
		if code, _, stderr := lockstep(t, nil, "", args...); code != 0 {
			t.Fatal(stderr)
		}
	}
	for file, want := range map[string]os.FileMode{"ca.pem": 0o644, "ca-key.pem": 0o600, "node-0.pem": 0o644, "node-0-key.pem": 0o600} {
		info, err := os.Stat(filepath.Join(dir, file))
		if err != nil || info.Mode().Perm() != want {
			t.Errorf("%s: %v %v", file, info, err)
		}
	}
}

// Every command that an alert's runbook names exists and has the flags shown.
func TestRunbooksNameCommands(t *testing.T) {
	rules, err := os.ReadFile("../../deploy/prometheus/lockstep.rules.yml")
	if err != nil {
		t.Fatal(err)
	}
	lines := regexp.MustCompile(`'lockstep ([^']*)'`).FindAllStringSubmatch(string(rules), -1)
	if len(lines) < 10 {
		t.Errorf("only %d commands were found", len(lines))
	}
	for _, line := range lines {
		if err := validateCommandLine(line[1], false); err != nil {
			t.Errorf("%q: %v", line[1], err)
		}
	}
}

// Shell completion offers aliases and ids for key arguments, and offers no keys for other arguments.
func TestCompletionOffersKeys(t *testing.T) {
	env := serve(t, &node{})
	for line, want := range map[string]string{
		"encrypt ": "alias/app\t" + testKey, "key describe 0b": testKey, "re-encrypt alias/": "alias/app", "alias delete ": "alias/app",
		"decrypt --key al": "alias/app", "re-encrypt k --from al": "alias/app", "alias list --key 0b": testKey, "audit search --key al": "alias/app",
		"encrypt second": "second-page", "operator allow --key ": "",
		"encrypt nothing": "", "user get ": "", "account alias delete ": "",
	} {
		code, stdout, _ := lockstep(t, env, "", append([]string{"__complete"}, strings.Split(line, " ")...)...)
		offered := strings.Contains(stdout, "alias/app") || strings.Contains(stdout, testKey)
		if code != 0 || !strings.Contains(stdout, want) || want == "" && offered {
			t.Errorf("%q: %d %q", line, code, stdout)
		}
	}
}

func TestCompletionReadsEveryPageOfAliases(t *testing.T) {
	env := serve(t, &node{pages: map[*kms.Operation][]any{kms.OpListAliases: {
		&kms.ListAliasesAnswer{NextMarker: "more"}, &kms.ListAliasesAnswer{Aliases: []kms.AliasEntry{{AliasName: "alias/last"}}},
	}}})
	if _, stdout, _ := lockstep(t, env, "", "__complete", "encrypt", "alias/l"); !strings.Contains(stdout, "alias/last") {
		t.Errorf("offered: %q", stdout)
	}
}

// Every command that prints a result can print it as JSON. The commandTest rows check the JSON output of operations.
func TestEveryAnswerIsJSONForPrograms(t *testing.T) {
	// These commands run a server or write files.
	silent := []string{"lockstep server", "lockstep dev", "lockstep dev kill", "lockstep dev restart",
		"lockstep dev unseal", "lockstep help", "lockstep man"}
	visitRunnable(newRootCommand(cli.SystemStreams()), func(cmd *cobra.Command) {
		path := cmd.CommandPath()
		if cmd.InheritedFlags().Lookup("output") == nil && cmd.Flags().Lookup("output") == nil &&
			!slices.Contains(silent, path) && !strings.HasPrefix(path, "lockstep cert ") && !strings.HasPrefix(path, "lockstep completion") {
			t.Errorf("%s has no -o json", path)
		}
	})
}
