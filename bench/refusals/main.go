// Command refusals lists the refusals in the trusted core that no test reaches. Run it in the top folder:
//
//	go test -coverpkg="$(go run ./bench/refusals -packages)" -coverprofile=cover.out ./...
//	go run ./bench/refusals cover.out
//
// Several profiles of the same source are merged. Profiles miss the code that tests run in child processes.
//
// A refusal is a branch that originates an error or a denial. Branches that only pass on an error, wrapped or not, are
// counted separately. Branches are classified by syntax, so the list also has harmless ones, such as a lookup that
// returns false. It lacks those that refuse silently, with a bare return or continue.
//
// A test can reach a refusal without checking it. bench/mutate measures that.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/bench/internal/trusted"
)

func main() {
	packages := flag.Bool("packages", false, "print the packages of the trusted core, for -coverpkg")
	all := flag.Bool("all", false, "also list the branches that only pass on an error")
	flag.Parse()
	if err := run(*packages, *all, flag.Args()); err != nil {
		fmt.Fprintln(os.Stderr, "refusals:", err)
		os.Exit(1)
	}
}

func run(packages, all bool, profiles []string) error {
	files, err := trusted.Files(context.Background())
	if err != nil {
		return err
	}
	if packages {
		fmt.Println(strings.Join(packagesOf(files), ","))
		return nil
	}
	if len(profiles) == 0 {
		return errors.New("name at least one coverage profile; see 'go doc ./bench/refusals'")
	}
	covered, err := readProfiles(profiles)
	if err != nil {
		return err
	}
	return report(os.Stdout, files, covered, all)
}

func packagesOf(files []string) (packages []string) {
	for _, file := range files {
		packages = append(packages, "./"+path.Dir(file))
	}
	slices.Sort(packages)
	return slices.Compact(packages)
}

// report prints the branches that were not reached, and then the counts.
func report(out io.Writer, files []string, covered coverage, all bool) error {
	total := map[kind]int{}
	missed := map[kind]int{}
	for _, file := range files {
		branches, err := branchesOf(file)
		if err != nil {
			return err
		}
		for _, b := range branches {
			reached, err := covered.reached(b.at)
			if err != nil {
				return err
			}
			total[b.kind]++
			if reached {
				continue
			}
			missed[b.kind]++
			if all || b.kind == refusal {
				fmt.Fprintf(out, "%s:%d: %s: %s\n", file, b.at.Line, b.function, b.text)
			}
		}
	}
	for _, k := range []kind{refusal, passedOn} {
		fmt.Fprintf(out, "No test reaches %d of %d %s.\n", missed[k], total[k], k)
	}
	return nil
}
