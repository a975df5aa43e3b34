package backupcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/server/backup"
	"github.com/lockstep-kms/lockstep/server/backup/archive"
	"github.com/lockstep-kms/lockstep/server/backup/store"
)

// manualSearchTime bounds the search for manual backups, because a bucket may hold any number of other files.
const manualSearchTime = 15 * time.Second

// sayNewerBackups names the manual backups in a store that have later data than the chosen scheduled backup. Scripts
// are told too, because such a file may have the only copy of a key.
func (a commands) sayNewerBackups(ctx context.Context, p store.Store, at string, files []store.File,
	chosen *archive.Manifest) {
	ctx, cancel := context.WithTimeout(ctx, manualSearchTime)
	defer cancel()
	newer := map[string]*archive.Manifest{}
	var unchecked []string
	for _, f := range files {
		if _, scheduled := archive.ParseName(f.Name); scheduled {
			continue
		}
		file := cli.Cell(text.ShellWord(store.Join(at, f.Name)))
		switch m, err := backup.ReadManifest(ctx, p, f.Name); {
		case errors.Is(err, archive.ErrFile) && !strings.HasSuffix(f.Name, archive.Suffix):
		case err != nil:
			unchecked = append(unchecked, file)
		case m.ClusterID != chosen.ClusterID:
		case compareStates(m, chosen) > 0, m.Time().After(chosen.Time()): // Reverted disks set the index back.
			newer[file] = m
		}
	}
	if len(newer) > 0 {
		names := slices.Sorted(maps.Keys(newer))
		slices.SortStableFunc(names, func(x, y string) int { return newer[y].Time().Compare(newer[x].Time()) })
		fmt.Fprintf(a.Err, "Warning: skipped %s with newer data than the selected scheduled\nbackup. To use a manual "+
			"backup, specify its file. The newest comes first:\n  %s\n", text.Count(len(names), "manual backup"),
			joinFirstFew(names))
	}
	if len(unchecked) > 0 {
		a.Say("Could not check whether these files are newer backups: " + joinFirstFew(unchecked))
	}
}

func compareStates(a, b *archive.Manifest) int {
	return cmp.Or(cmp.Compare(a.Epoch, b.Epoch), cmp.Compare(a.Index, b.Index))
}
