//go:build long

package integration

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/internal/testutil/launch"
	"github.com/lockstep-kms/lockstep/internal/testutil/manual"
	"github.com/lockstep-kms/lockstep/internal/testutil/need"
)

// TestColumnByThePage writes rows in three languages, rotates their key, and reads all rows in each language.
func TestColumnByThePage(t *testing.T) {
	t.Parallel()
	need.Program(t, "node")
	if exec.Command("/usr/bin/python3", "-c", "import sqlalchemy, cryptography").Run() != nil {
		need.Missing(t, "SQLAlchemy is missing (apt-get install python3-sqlalchemy python3-cryptography)")
	}
	s := newShop(t, testcluster.Options{Nodes: 1}, 0)
	check(t, launch.Build(t.Context(), s.dir, "integration/testdata/aead"))
	check(t, os.CopyFS(filepath.Join(s.dir, "client"), os.DirFS("../sdk/javascript")))
	check(t, os.CopyFS(s.dir, os.DirFS("testdata/column")))
	page := manual.Blocks(t, restPage, "An encrypted column")[0]
	check(t, os.WriteFile(filepath.Join(s.dir, "column.py"), []byte(page), 0o600))

	app := s.hire("lockstep user create shop --access-key; lockstep key allow app --user shop --to encrypt,decrypt")
	s.run("rm shop.db*; /usr/bin/python3 rows.py write", app...)

	n := s.rotate()
	job := strings.Replace(s.block("python3 reencrypt.py"), "python3", "/usr/bin/python3", 1)
	said := s.run(job, append(s.hire(s.block("user create")), n)...)
	if want := "9 rows moved, 0 left below version 2"; said != want {
		t.Errorf("got %s, want %s", said, want)
	}
	s.run(s.block(`--before "$n"`)+" --yes", n)

	if got, want := s.run("/usr/bin/python3 rows.py read", app...), "9 rows in 3 languages"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
