package main

import (
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
)

const (
	keptFile   = "bench/mutate/kept.tsv"
	keptHeader = "function\tchange\toccurrence\ttest package\ttest\n"
)

// keptList maps the key of each mutant that has been caught to the test that caught it.
type keptList map[string]test

func readKept() (keptList, error) {
	text, err := os.ReadFile(keptFile)
	if err != nil {
		return nil, err
	}
	kept := keptList{}
	for line := range strings.Lines(string(text)) {
		line = strings.TrimSpace(strings.TrimPrefix(line, "\ufeff"))
		if line == "" || line+"\n" == keptHeader {
			continue
		}
		fields := strings.Split(line, "\t")
		if len(fields) != 5 {
			return nil, fmt.Errorf("%s: expected 5 tab-separated fields in %q", keptFile, line)
		}
		kept[strings.Join(fields[:3], "\t")] = test{pkg: fields[3], name: fields[4]}
	}
	return kept, nil
}

// locate returns the kept mutants that are in the source, and an error that names the others. A missing condition may
// be a guard that was removed by mistake.
func (k keptList) locate(conditions []condition) (mutants []mutant, err error) {
	gone := maps.Clone(k)
	for _, m := range slices.Concat(conditions...) {
		if _, ok := k[m.key]; ok {
			mutants = append(mutants, m)
			delete(gone, m.key)
		}
	}
	if len(gone) > 0 {
		err = fmt.Errorf("these conditions are no longer in the source:\n%s\nif that is intended, update or delete "+
			"their lines in %s", strings.Join(slices.Sorted(maps.Keys(gone)), "\n"), keptFile)
	}
	return mutants, err
}

// add saves the list with the mutants that were caught. It never drops one, so it cannot hide a weakened test.
func (k keptList) add(out io.Writer, trials []*trial) error {
	before := len(k)
	for _, tr := range trials {
		if tr.caughtBy != nil {
			k[tr.key] = *tr.caughtBy
		}
	}
	text := []byte(keptHeader)
	for _, key := range slices.Sorted(maps.Keys(k)) {
		text = fmt.Appendf(text, "%s\t%s\t%s\n", key, k[key].pkg, k[key].name)
	}
	if err := os.WriteFile(keptFile, text, 0o644); err != nil {
		return err
	}
	fmt.Fprintf(out, "Added %d to %s, which now has %d.\n", len(k)-before, keptFile, len(k))
	return nil
}
