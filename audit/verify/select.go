package verify

import (
	"fmt"
	"slices"
	"strings"
)

// incarnation is one chain of a node. If no file has it, the checkpoint's last anchor of it stands in.
type incarnation struct {
	chain  *node
	absent *anchor
	number int // from 1, oldest first
}

// incarnations numbers the chains of a node, so that a number means the same whichever files are given.
func (v *verifier) incarnations(name string) (all []incarnation) {
	for _, n := range v.chains[name] {
		all = append(all, incarnation{chain: n})
	}
	for _, a := range v.anchors[name] {
		if a.owner != nil {
			continue
		}
		at := slices.IndexFunc(all, func(i incarnation) bool { return i.chain != nil && i.chain.beganAfter(a) })
		if at < 0 {
			at = len(all)
		}
		all = slices.Insert(all, at, incarnation{absent: a})
	}
	for i := range all {
		all[i].number = i + 1
	}
	return all
}

// addNode adds those chains of a node to a report that Options.Only selects. It returns the names that select them.
func (v *verifier) addNode(r *Report, name string) (names []string) {
	all := v.incarnations(name)
	for _, i := range all {
		numbered := fmt.Sprintf("%s#%d", name, i.number)
		names = append(names, name, numbered)
		byNumber, byName := slices.Contains(v.Only, numbered), slices.Contains(v.Only, name)

		switch {
		case len(v.Only) > 0 && !byNumber && !byName && name != "": // Lines that name no node may belong to any.
		case i.chain != nil:
			i.chain.Label = name
			if i.number > 1 {
				i.chain.Label = numbered
			}
			r.Nodes = append(r.Nodes, i.chain.Node)
			r.Complete = r.Complete && i.chain.Complete
		default:
			// What was asked for by name must be there, whatever became of it.
			isAsked := byNumber || (byName && len(v.chains[name]) == 0)
			hasSuccessor := slices.ContainsFunc(v.chains[name], func(n *node) bool { return n.beganAfter(i.absent) })
			isExplained := i.absent.former || i.absent.Removed || hasSuccessor
			r.Absent = append(r.Absent, Absence{i.absent.Anchor, isExplained && !isAsked})
			r.Complete = false
		}
	}
	return names
}

// checkSelection refuses a name in Options.Only that selects nothing.
func (v *verifier) checkSelection(known []string) error {
	slices.Sort(known)
	known = slices.DeleteFunc(slices.Compact(known), func(name string) bool { return name == "" || name[0] == '#' })
	for _, name := range v.Only {
		if !slices.Contains(known, name) {
			return fmt.Errorf("neither the files nor the checkpoint have %q; these exist: %.500q", name,
				strings.Join(known, ", "))
		}
	}
	return nil
}
