package main

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/lockstep-kms/lockstep/integration/chaos"
)

// keptSchedules is a directory with one schedule for each bug that has no directed test. It holds the steps rather than
// a seed, so changes to the generators do not affect it.
type keptSchedules string

// path returns the file of a bug's schedule.
func (k keptSchedules) path(bug string) string { return filepath.Join(string(k), bug+".txt") }

// read returns a bug's schedule. If there is none, the error matches fs.ErrNotExist.
func (k keptSchedules) read(bug string) (chaos.Schedule, error) {
	text, err := os.ReadFile(k.path(bug))
	if err != nil {
		return chaos.Schedule{}, err
	}
	s, err := chaos.Parse(string(text))
	if err != nil {
		return s, fmt.Errorf("%s: %w", k.path(bug), err)
	}
	return s, nil
}

// write stores a bug's schedule below a one-line comment.
func (k keptSchedules) write(bug, comment string, s chaos.Schedule) error {
	return os.WriteFile(k.path(bug), fmt.Appendf(nil, "# %s\n%s", comment, s), 0o644)
}
