package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/lockstep-kms/lockstep/server/backup/archive"
	"github.com/lockstep-kms/lockstep/server/backup/store"
	"github.com/lockstep-kms/lockstep/server/offline"
)

// previousDirName is the folder of a data directory in which a restore saves the state that it replaces.
const previousDirName = "before-restore"

// giveInstead says which argument to give in place of a directory or bucket that has no scheduled backup. It chooses
// none itself, because after two restores the lost keys are in the older file.
func giveInstead(at string, files []store.File) string {
	var choices []string
	for _, f := range files {
		if strings.HasSuffix(f.Name, archive.Suffix) {
			choices = append(choices, shellWord(store.Join(at, f.Name)))
		}
	}
	if len(choices) > 0 {
		return "name the file: " + firstFew(choices)
	}
	for _, dir := range dataDirsNear(at) {
		choices = append(choices, "'lockstep operator snapshot merge "+shellWord(dir)+"'")
	}
	if len(choices) > 0 {
		return "name the file, or merge the data directory of a stopped node: " + firstFew(choices)
	}
	return "name the file"
}

// dataDirsNear returns the data directories among a path, its parent and its children.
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

func firstFew(all []string) string {
	const shown = 5
	if len(all) <= shown {
		return strings.Join(all, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(all[:shown], ", "), len(all)-shown)
}
