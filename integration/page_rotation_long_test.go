//go:build long

package integration

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/internal/testutil/launch"
	"github.com/lockstep-kms/lockstep/internal/testutil/manual"
	"github.com/lockstep-kms/lockstep/internal/testutil/need"
	"github.com/lockstep-kms/lockstep/kms"
)

const rotationPage = docs + "operations/rotation.md"

// shop is a directory with the page's job, and the application of testdata/orders.py with its table.
type shop struct {
	t   *testing.T
	c   *testcluster.Cluster
	dir string
}

func newShop(t *testing.T, o testcluster.Options, rows int) *shop {
	need.Program(t, "python3")
	need.Program(t, "jq")
	s := &shop{t, testcluster.Start(t, o), t.TempDir()}
	for _, file := range []string{"../examples/reencrypt.py", "testdata/orders.py"} {
		source, err := os.ReadFile(file)
		check(t, err)
		check(t, os.WriteFile(filepath.Join(s.dir, filepath.Base(file)), source, 0o600))
	}
	check(t, os.CopyFS(filepath.Join(s.dir, "lockstep_kms"), os.DirFS("../sdk/python/lockstep_kms")))

	s.run(fmt.Sprint("lockstep key create --alias app --wait all; python3 orders.py fill ", rows))
	return s
}

// command returns a script that runs as root, unless the variables say otherwise.
func (s *shop) command(script string, variables ...string) *exec.Cmd {
	cmd := exec.CommandContext(s.t.Context(), "bash", "-ec", script)
	cmd.Dir = s.dir
	cmd.WaitDelay = time.Second
	cmd.Env = slices.Concat(environment(s.c), launch.NoProfiles(), variables,
		[]string{"PATH=" + filepath.Dir(testcluster.Binary(s.t)) + ":" + os.Getenv("PATH")})
	return cmd
}

// run returns the combined output of a script that must succeed.
func (s *shop) run(script string, variables ...string) string {
	s.t.Helper()
	out, err := s.command(script, variables...).CombinedOutput()
	if err != nil {
		s.t.Fatalf("%s\n%v: %s", script, err, out)
	}
	return strings.TrimSpace(string(out))
}

// block returns the page's code block that has the text.
func (s *shop) block(text string) string {
	return strings.TrimSpace(manual.BlockWith(s.t, rotationPage, text))
}

// rotate follows the first step, and returns the variable that it sets.
func (s *shop) rotate() string {
	return regexp.MustCompile(`n=\d+$`).FindString(s.run(s.block("key rotate") + "\necho n=$n"))
}

// hire runs a script that creates an access key, and returns the variables of that key.
func (s *shop) hire(script string) []string {
	created := s.run(script)
	key := regexp.MustCompile(`(?s)(AKIA\w+).*?(?i:secret.access.key)\W+(\S+)`).FindStringSubmatch(created)
	if key == nil {
		s.t.Fatalf("no access key is in:\n%s", created)
	}
	return []string{"LOCKSTEP_ACCESS_KEY_ID=" + key[1], "LOCKSTEP_SECRET_ACCESS_KEY=" + key[2]}
}

func (s *shop) sql(statement string) {
	s.run(`python3 -c 'import sqlite3, os; sqlite3.connect("shop.db").executescript(os.environ["SQL"])'`,
		"SQL="+statement)
}

// moveDuringFailover runs the job beside the application, and kills the leader once the job has passed a row.
func (s *shop) moveDuringFailover(n string, job []string, row int) (killed *testcluster.Node) {
	t := s.t
	app := s.command(`exec python3 orders.py serve "$n"`, n)
	var appSaid, jobSaid strings.Builder
	app.Stderr = &appSaid
	input, err := app.StdinPipe()
	check(t, err)
	output, err := app.StdoutPipe()
	check(t, err)
	check(t, app.Start())
	progress := bufio.NewScanner(output)
	progress.Scan()

	killed = s.c.Leader()
	addrs := "LOCKSTEP_ADDR=" + killed.APIAddr // The job uses the first node until it fails.
	for _, node := range s.c.Followers() {
		addrs += "," + node.APIAddr
	}
	mover := s.command(s.block("python3 reencrypt.py"), append(job, n, addrs)...)
	mover.Stdout, mover.Stderr = &jobSaid, &jobSaid
	check(t, mover.Start())
	moved := make(chan error, 1)
	go func() {
		moved <- mover.Wait()
		input.Close()
	}()

	for progress.Scan() {
		if at, _ := strconv.Atoi(progress.Text()); at >= row {
			break
		}
	}
	endedEarly := len(moved) > 0
	killed.Kill()
	io.Copy(io.Discard, output)

	if err := app.Wait(); err != nil {
		t.Fatalf("the application: %v: %s", err, &appSaid)
	}
	if err := <-moved; err != nil || endedEarly {
		t.Fatalf("the job: %v, ended before the leader: %t: %s", err, endedEarly, &jobSaid)
	}
	return killed
}

// expectDecryption checks the outcome of a request at every node. The empty code stands for success.
func (s *shop) expectDecryption(q *kms.DecryptRequest, want kms.Code) {
	s.t.Helper()
	for _, node := range s.c.Nodes {
		_, err := node.Client().Decrypt(background(s.t), q)
		if (err == nil) != (want == "") || (err != nil && kms.CodeOf(err) != want) {
			s.t.Errorf("%s: got %v, want the code %q", node.Name, err, want)
		}
	}
}

func TestRotationByThePage(t *testing.T) {
	t.Parallel()
	const rows = 100_000
	s := newShop(t, testcluster.Options{Processes: true}, rows)
	waitForVoters(t, s.c, s.c.Nodes...)
	reports := s.hire("lockstep user create reports --access-key; lockstep key allow app --user reports --wait all")
	s.run("echo archived | lockstep encrypt app > forgotten")
	old, err := s.c.Client().Encrypt(background(t), &kms.EncryptRequest{KeyID: "alias/app", Plaintext: []byte("x")})
	check(t, err)
	oldVersion := &kms.DecryptRequest{CiphertextBlob: old.CiphertextBlob}

	n := s.rotate()
	job := s.hire(s.block("user create"))
	killed := s.moveDuringFailover(n, job, rows/4)
	killed.Start()
	killed.Unseal()
	killed.WaitServing()

	// Only the node that decrypts the forgotten row knows of that use, and the command asks another.
	list := s.block("rotation list")
	if said := s.run(list); strings.Contains(said, "reports") {
		t.Errorf("the list names a user that has not decrypted:\n%s", said)
	}
	s.run("lockstep decrypt < forgotten", append(reports, "LOCKSTEP_ADDR="+s.c.Nodes[2].APIAddr)...)
	if said := s.run(list); !strings.Contains(said, "reports") || !strings.Contains(said, "rotation-job") {
		t.Errorf("got the list\n%s\nwant it to name reports and rotation-job", said)
	}
	var listed struct {
		Usage kms.VersionUsage `json:"version_usage"`
	}
	check(t, json.Unmarshal([]byte(s.run(list+" -o json 2>/dev/null")), &listed))
	if v := listed.Usage.Versions; len(v) != 1 || v[0].LastDecrypt == nil ||
		!strings.HasSuffix(v[0].LastDecrypt.PrincipalARN, "user/reports") {
		t.Errorf("got the uses %+v, want the last decryption of version 1 by reports", v)
	}

	s.run("lockstep key rotate app") // as a scheduled rotation might
	s.run(s.block(`--before "$n"`)+" --yes", n)
	s.expectDecryption(oldVersion, kms.CodeKeyDisabled)
	got := s.run(fmt.Sprint("python3 orders.py verify ", rows))
	if want := fmt.Sprint(rows, " rows under {2}"); got != want {
		t.Errorf("got %s, want %s", got, want)
	}

	s.run(s.block("--before 1") + " --wait all")
	s.expectDecryption(oldVersion, "")
}

func TestRotationJobSkipsBadRows(t *testing.T) {
	t.Parallel()
	s := newShop(t, testcluster.Options{Nodes: 1}, 1200)
	s.sql(`CREATE TABLE intact AS SELECT * FROM orders;
		UPDATE orders SET ciphertext = substr(ciphertext, 1, 41) WHERE id = 1;
		UPDATE orders SET ciphertext = '' WHERE id = 2;
		UPDATE orders SET ciphertext = x'ff00fe' WHERE id = 3;
		UPDATE orders SET ciphertext = CAST(ciphertext AS BLOB) WHERE id = 5;
		UPDATE orders SET ciphertext = substr(ciphertext, 1, 9) || '----' || substr(ciphertext, 14) WHERE id = 6;
		UPDATE orders SET ciphertext = (SELECT ciphertext FROM intact WHERE id = 4) WHERE id = 600;`)
	variables, job := s.hire(s.block("user create")), s.block("python3 reencrypt.py")
	said, err := s.command(job, append(variables, "n=2")...).CombinedOutput()
	if err == nil || !strings.Contains(string(said), "Rotate it first") {
		t.Errorf("before the rotation, got %v: %s", err, said)
	}

	variables = append(variables, s.rotate())
	said, err = s.command(job, variables...).CombinedOutput()
	for _, want := range []string{"row 1: ", "row 2: ", "row 3: ", "row 6: ", "row 600: ", "1195 rows moved, 5 left"} {
		if err == nil || !strings.Contains(string(said), want) {
			t.Errorf("got %v: %s\nwant a failure with %q", err, said, want)
		}
	}

	s.sql("REPLACE INTO orders SELECT * FROM intact WHERE id IN (1, 2, 3, 6, 600);" +
		"UPDATE orders SET ciphertext = CAST(ciphertext AS TEXT) WHERE id = 5 AND typeof(ciphertext) = 'blob'")
	if got, want := s.run(job, variables...), "5 rows moved, 0 left below version 2"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	s.run("python3 orders.py verify 1200")
}
