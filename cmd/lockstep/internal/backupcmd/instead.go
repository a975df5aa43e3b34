package backupcmd

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/server/backup/archive"
	"github.com/lockstep-kms/lockstep/server/backup/store"
	"github.com/lockstep-kms/lockstep/server/offline"
)

// previousDirName names the subdirectory of a data directory in which a restore saves the state that it replaces.
const previousDirName = "before-restore"

// suggestBackupSources returns advice for a user who named a directory or bucket that has no scheduled backup. The
// advice lists other backup files in that place, or else nearby data directories.
//
// The choice is left to the user, because the newest file may be the wrong one. For example, two restores leave two
// saved states. Only the older one has the keys that were lost in the first restore.
func suggestBackupSources(at string, files []store.File) string {
	var choices []string
	for _, f := range files {
		if strings.HasSuffix(f.Name, archive.Suffix) {
			choices = append(choices, text.ShellWord(store.Join(at, f.Name)))
		}
	}
	if len(choices) > 0 {
		return "specify a backup file: " + joinFirstFew(choices)
	}
	for _, dir := range dataDirsNear(at) {
		choices = append(choices, "'lockstep operator snapshot merge "+text.ShellWord(dir)+"'")
	}
	if len(choices) > 0 {
		return "specify a backup file, or merge the data directory of a stopped node: " + joinFirstFew(choices)
	}
	return "specify a backup file"
}

// dataDirsNear returns the node data directories that it finds among the given directory, its parent and its children.
func dataDirsNear(at string) (found []string) {
	entries, err := os.ReadDir(at)
	if err != nil {
		return nil
	}
	near := []string{at, filepath.Join(at, "..")}
	for _, e := range entries {
		near = append(near, filepath.Join(at, e.Name()))
	}
	for _, dir := range near {
		if offline.IsDataDir(dir) {
			found = append(found, dir)
		}
	}
	return found
}

func joinFirstFew(all []string) string {
	const shown = 5
	if len(all) <= shown {
		return strings.Join(all, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(all[:shown], ", "), len(all)-shown)
}
