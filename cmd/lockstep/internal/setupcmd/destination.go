package setupcmd

import (
	"errors"
	"fmt"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/outfile"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/server/backup/store"
)

const dropInFile = "backup.conf"

var (
	// notLocal matches what is not meant as a relative path: standard output, ~/DIR and HOST:/DIR.
	notLocal = regexp.MustCompile(`^(-$|~|[^/]{2,}:)`)
	// hiddenDir matches what lockstep.service hides from the node, or a restart empties.
	hiddenDir = regexp.MustCompile(`^/(home|root|tmp|var/tmp|run|var/run|dev|proc|sys)(/|$)`)
	// systemDir matches what stays read-only under ProtectSystem=full.
	systemDir = regexp.MustCompile(`^/(boot|efi|etc|usr)/`)
	// takenDir matches the data directory, and directories that the printed steps must not give to the node's user.
	takenDir = regexp.MustCompile(`^/(|boot|etc|etc/lockstep|home|media|mnt|opt|root|srv|tmp|usr|var|` +
		`var/(backups|lib|log|tmp)|var/lib/lockstep(/data(/.*)?)?)$`)
)

func isDirectory(to string) bool { return to != "" && !strings.HasPrefix(to, store.Scheme) }

// usesUnit reports whether the printed steps start any node under systemd.
func (p *plan) usesUnit() bool {
	return slices.ContainsFunc(p.asked, func(n node) bool { return !n.sharesMachine(p.all) })
}

// destination returns the setting backup.to, unless the nodes could not use it.
func (p *plan) destination(to string) (string, error) {
	_, err := store.At(to, func(string) string { return "" })
	if err != nil || !isDirectory(to) {
		return to, err
	}
	if !p.usesUnit() && p.all[0].isLoopback() && !notLocal.MatchString(to) { // The nodes run on this machine.
		if to, err = filepath.Abs(to); err != nil {
			return "", err
		}
	} else if !path.IsAbs(to) {
		return "", errors.New("specify an absolute path on the nodes, or s3://BUCKET/PREFIX")
	}
	to = path.Clean(filepath.ToSlash(to))
	holdsIt := func(n node) bool {
		data, err := filepath.Abs(p.path(n.name, "data"))
		return err == nil && strings.HasPrefix(to+"/", filepath.ToSlash(data)+"/")
	}
	switch {
	case strconv.Quote(to) != `"`+to+`"`:
		return "", errors.New("the path cannot contain double quotes, backslashes or invisible characters")
	case takenDir.MatchString(to) || slices.ContainsFunc(p.all, holdsIt):
		return "", fmt.Errorf("%s has another purpose: use a separate directory, such as /mnt/backups/lockstep", to)
	}
	return to, nil
}

func writablePath(dir string) string {
	return `ReadWritePaths="-` + strings.ReplaceAll(dir, "%", "%%") + `"`
}

// writeDropIn adds the unit's drop-in to a node's folder, if its config.yaml names the planned directory.
func (p *plan) writeDropIn(dir string) error {
	file, to := filepath.Join(dir, dropInFile), p.upkeep.Backup.To
	if !isDirectory(to) || exists(file) {
		return nil
	}
	if has, err := readUpkeep(filepath.Join(dir, configFile)); err != nil || has.Backup.To != to {
		return err
	}

	settings := `# The node may write wherever its user may, except in /boot, /efi, /etc and /usr.
ProtectSystem=full
# install.sh and 'lockstep setup' read the next line. Leave it commented out: with it, the node would not start
# while the share is down, and would not see the share when it is mounted again.
#`
	if systemDir.MatchString(to) {
		settings = ""
	}
	const head = "# Allows backups. Install in /etc/systemd/system/lockstep.service.d.\n[Service]\n"
	return outfile.Replace(file, []byte(head+settings+writablePath(to)+"\n"), 0o644)
}

// backupNote says what a node's destination needs before the node starts.
func (p *plan) backupNote(n node) (note string) {
	u, _ := readUpkeep(p.path(n.name, configFile)) // warnOfUpkeep reports the error.
	const bucket = "\nFor the backup bucket, set AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and\nAWS_REGION "
	switch to, shared := u.Backup.To, n.sharesMachine(p.all); {
	case to == "":
	case !isDirectory(to) && shared:
		note = bucket + "in each node's environment.\n"
	case !isDirectory(to):
		note = bucket + "as NAME=VALUE lines in a new file in each node's folder, such as\n" +
			p.path(n.name, "environment") + ".\n"
	case shared:
		note = "\nCreate the backup directory:\n  mkdir -p " + text.ShellWord(to) + "\n"
	case exists(p.path(n.name, dropInFile)):
		note = "\nMount the backup storage on each node first. The backup directory will belong\n" +
			"to the user lockstep, which needs the same user ID on all nodes that share it.\n"
	}
	return note
}
