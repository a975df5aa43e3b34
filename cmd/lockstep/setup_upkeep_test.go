package main

import (
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

func TestSetupRemembersBackupsAndRetention(t *testing.T) {
	t.Chdir(t.TempDir())
	const dir = "/mnt/100% #1: kms"
	outputOf(t, nil, "", "setup", "--out", "prod", "a=a", "--backup-to", dir+"/", "--audit-retain-size", "256MiB")
	if said := setUp(t, 0, "b=b"); strings.Contains(said, "Warning") || !strings.Contains(said, "Mount the backup") {
		t.Error(said)
	}
	said := setUp(t, 0, "c=c --backup-to s3://b/p")
	if !strings.Contains(said, "were not changed") || !strings.Contains(said, "AWS_SECRET_ACCESS_KEY") {
		t.Error(said)
	}
	setUp(t, 0, "a=a d=d")
	for name, to := range map[string]string{"a": dir, "b": dir, "c": "s3://b/p", "d": "s3://b/p"} {
		c, dropIn := checkedConfig(t, "prod/"+name), filesBelow(t)["prod/"+name+"/backup.conf"]
		if c.Backup.To != to || c.Backup.Schedule != 24*time.Hour || c.Audit.RetainSize != 256<<20 ||
			strings.HasSuffix(dropIn, "\n#ReadWritePaths=\"-/mnt/100%% #1: kms\"\n") != (to == dir) {
			t.Errorf("%s: %+v %+v %s", name, c.Backup, c.Audit, dropIn)
		}
	}
}

func TestSetupWarnsOfEachMissingFlag(t *testing.T) {
	for _, flags := range []string{"", "-o json", "--backup-to saved", "--audit-retain-size 1.5GB"} {
		t.Chdir(t.TempDir())
		said, c := setUp(t, 0, "a=127.0.0.1 b=127.0.0.2 "+flags), checkedConfig(t, "prod/a")
		for flag, isSet := range map[string]bool{
			"--backup-to": filepath.IsAbs(c.Backup.To), "--audit-retain-size": c.Audit.RetainSize != 0,
		} {
			if isSet != strings.Contains(flags, flag) || isSet == strings.Contains(said, "without "+flag) {
				t.Errorf("%q, %s: %s", flags, flag, said)
			}
		}
	}
}

func TestSetupAddsBackupsToExistingFolders(t *testing.T) {
	t.Chdir(t.TempDir())
	setUp(t, 0, "a=a")
	refuses := func(flags, want string) {
		t.Helper()
		before := filesBelow(t)
		said := strings.Join(strings.Fields(setUp(t, 1, "a=a "+flags)), " ")
		if !strings.Contains(said, want) || !maps.Equal(before, filesBelow(t)) {
			t.Error(said)
		}
	}
	config := strings.Replace(filesBelow(t)["prod/a/config.yaml"], "#retain:", "retain:", 1)
	edit := func(to string) {
		mustSucceed(t, os.WriteFile("prod/a/config.yaml", []byte(config+"backup: {schedule: 24h, to: "+to+"}"), 0o600))
	}
	refuses("--audit-retain-size 1GB", "audit.retain_size to 1000000000")
	refuses("--backup-to /b", `backup.to to "/b"`)
	edit("/b")
	said := setUp(t, 0, "a=a") + setUp(t, 0, "a=a --backup-to /b")
	if strings.Contains(said, "Warning") || strings.Count(said, "Mount the backup") != 1 {
		t.Error(said)
	}
	edit("/c")
	refuses("--backup-to /c", "for another destination")
}

func TestSetupWarnsOfADirectoryThatTheUnitHides(t *testing.T) {
	t.Chdir(t.TempDir())
	if said := setUp(t, 0, "a=a --backup-to /home/kms"); !strings.Contains(said, "cannot keep files") {
		t.Error(said)
	}
}

// ReadWritePaths= would make systemd depend on the share, but nothing else allows a directory below /usr.
func TestDropInNamesOnlyASystemDirectoryToSystemd(t *testing.T) {
	for dir, want := range map[string]string{
		"/mnt/b":       "[Service]\nProtectSystem=full\n",
		"/usr/local/b": "[Service]\nReadWritePaths=\"-/usr/local/b\"\n",
	} {
		t.Chdir(t.TempDir())
		said := setUp(t, 0, "a=a --audit-retain-size 1GB --backup-to "+dir)

		got := regexp.MustCompile(`(?m)^#.*\n`).ReplaceAllString(filesBelow(t)["prod/a/backup.conf"], "")
		if got != want {
			t.Errorf("%s: got the settings %q, want %q", dir, got, want)
		}
		if strings.Contains(said, "Warning") != (dir != "/mnt/b") {
			t.Errorf("%s: got %q, want a warning only of a directory below /usr", dir, said)
		}
	}
}
