package check

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// folderOps is like ops, but a verb may be a FolderAction. Its further words are vVERSION, nextVERSION, maxNUMBER, cas
// and transit. Commas in a value stand for spaces.
func folderOps(text string) (all []Op) {
	for one := range strings.SplitSeq(text, ";") {
		var c FolderCall
		words := slices.DeleteFunc(strings.Fields(one), func(word string) bool {
			for format, number := range map[string]*int{"v%d": &c.Version, "next%d": &c.Next, "max%d": &c.MaxVersions} {
				if _, err := fmt.Sscanf(word, format, number); err == nil {
					return true
				}
			}
			c.CASRequired = c.CASRequired || word == "cas"
			c.Transit = c.Transit || word == "transit"
			return word == "cas" || word == "transit"
		})
		o := ops(strings.Join(words, " "))[0]
		if o.Verb != Backup && o.Verb != Restore && o.Verb != Merge {
			c.Action = FolderAction(o.Verb)
			o.Folder = c
			o.Value = strings.ReplaceAll(o.Value, ",", " ")
			o.Verb = Edit
			if c.Action == GetVersion || strings.HasPrefix(words[1], "describe") {
				o.Verb = Read
			}
		}
		all = append(all, o)
	}
	return all
}

func TestFolders(t *testing.T) {
	const limited = "1 tune-outer max2; 2 tune-secret max1; 3 put a v1; 4 put b v2; 5 put c v3;"
	for text, want := range map[string]Rule{
		"1 put a v1; 1 put b v2; 2 get a v1":          "",
		"1 put a v1; 1 put b v1":                      Linearizable,
		"1 put a v1; 2 get b v1":                      Linearizable,
		"1 put a v1; 2 describe-secret refused final": Durable,
		"1 put a unknown; 2 put b v2":                 "",
		"1 put a v1 next1; 1 put b next1 refused":     "",
		"1 put a v1 next1; 1 put b v2 next1":          Linearizable,
		"1 put a refused":                             Linearizable,
		"1 tune-outer cas; 2 put a v1":                Linearizable,

		limited + "6 describe-secret max1 [2,3]":     "",
		limited + "6 describe-secret max1 [3] final": Durable,
		limited + "6 get a v1":                       Linearizable,
		limited + "6 destroy-version v2; 7 get b v2": Linearizable,
		limited + "6 destroy-secret; 7 put d v1":     "",

		"1 mount; 1 put a v1; 2 unmount refused":       "",
		"1 mount; 1 put a v1; 2 unmount":               Linearizable,
		"1 mount transit; 1 put a v1":                  Linearizable,
		"1 put a v1; 2 mount":                          Linearizable,
		"1 mount; 2 tune-inner max1; 3 describe-inner": Linearizable,
		"1 tune-outer max1; 2 describe-outer":          Linearizable,

		"1 backup; 2 put a v1; 3 restore; 4 put b v1; 5 merge; 6 get a v2": "",
		"1 backup; 2 put a v1; 3 restore; 4 put b v1; 6 get a v2":          Linearizable,
		"1 merge; 2 put a v1; 3 get b v1":                                  Linearizable,
	} {
		judge(t, text, History{Ops: folderOps(text)}, want)
	}
}

func TestFinalValues(t *testing.T) {
	const forked = "1 backup; 2 put lost v1; 3 restore; 4 put there v1"
	final := map[string][]string{"x": {"there"}}
	for text, want := range map[string]Rule{
		forked:               Kept,
		"1 put lost unknown": "",
		"1 put lost v1; 2 destroy-secret unknown":               "",
		"1 put lost v1; 2 destroy-secret failed":                Kept,
		"1 tune-outer max1; 2 put lost v1; 3 put there v2":      "",
		"1 tune-outer max1; 2 put there v1; 3 put lost v2":      Kept,
		"1 put there v1; 2 destroy-secret; 3 merge":             Linearizable,
		"1 put there v1; 2 destroy-version v1; 3 merge":         Linearizable,
		"1 put there v1; 2 backup; 3 destroy-secret; 4 restore": "",
	} {
		judge(t, text, History{Ops: folderOps(text), FinalValues: final}, want)
	}
	judge(t, "burnt", History{Ops: folderOps(forked), FinalValues: final, Disasters: []Disaster{{End: Never}}}, "")
}
