package backupcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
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
	name archive.Name) {
	chosen, err := backup.ReadManifest(ctx, p, name.String())
	if err != nil { // The caller reports a damaged backup.
		return
	}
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
		fmt.Fprintf(a.Err, "Warning: skipped %s with newer data than the newest scheduled\nbackup. To use a manual "+
			"backup, specify its file. The newest comes first:\n  %s\n", text.Count(len(names), "manual backup"),
			joinFirstFew(names))
	}
	if len(unchecked) > 0 {
		a.Say("Could not check whether these files are newer backups: " + joinFirstFew(unchecked))
	}
}

// describeOtherBackups follows the choice of a scheduled backup from a store. It names the backups whose keys that file
// may lack or, if the file is unusable, the one to use instead.
func (a commands) describeOtherBackups(ctx context.Context, at, file string, usable bool) string {
	var said strings.Builder
	p, err := a.storeAt(at)
	if err == nil {
		err = printOtherBackups(ctx, &said, p, file, usable)
	}
	if err != nil {
		fmt.Fprintf(&said, "Could not compare the selected backup with the others:\n  %s\n", cli.OneLine(err))
	}
	return said.String()
}

func printOtherBackups(ctx context.Context, w io.Writer, p store.Store, file string, usable bool) error {
	at, name := store.Split(file)
	chosen, _ := archive.ParseName(name)
	path := func(n archive.Name) string { return cli.Cell(text.ShellWord(store.Join(at, n.String()))) }
	files, err := p.List(ctx)
	if err != nil {
		return err
	}
	if !usable {
		for _, n := range slices.Concat(groupBackups(files)...) {
			if _, err := backup.ReadMerges(ctx, p, n.String()); err == nil && n != chosen { // It verifies the file.
				fmt.Fprintf(w, "The selected backup cannot be read. The newest intact one, which may lack recent\n"+
					"keys, is:\n  %s\n", path(n))
				break
			}
		}
		return nil
	}
	lost, err := backup.Unmerged(ctx, p, chosen, files)
	if len(lost) > 0 {
		fmt.Fprint(w, "Warning: the selected backup may lack keys from before or after a revert of the\n"+
			"nodes. If you restore the selected backup, run this before 'release':\n")
	}
	for _, n := range lost {
		fmt.Fprintf(w, "  lockstep operator snapshot merge %s\n", path(n))
	}
	return err
}

func compareStates(a, b *archive.Manifest) int {
	return cmp.Or(cmp.Compare(a.Epoch, b.Epoch), cmp.Compare(a.Index, b.Index))
}

// mentionOtherFiles continues an error that lists scheduled backups.
func mentionOtherFiles(files []store.File) string {
	var others []string
	for _, f := range files {
		if _, scheduled := archive.ParseName(f.Name); !scheduled {
			others = append(others, cli.Cell(text.ShellWord(f.Name)))
		}
	}
	if len(others) == 0 {
		return ""
	}
	return ". Manual backups may be newer, so compare these with 'lockstep operator snapshot inspect': " +
		joinFirstFew(others)
}
