package policy

import "slices"

// Assuming returns the document as it is for a caller who is free to choose the values of some condition keys, and
// chooses well: Allow statements lose their conditions on those keys, and Deny statements that have one are left out.
// So what the result denies, the document denies whatever those values are. It is for analysis, never for a request.
func (d *Document) Assuming(free func(name string) bool) *Document {
	onFree := func(c condition) bool { return free(c.name) }
	assumed := *d
	assumed.statements = make([]statement, 0, len(d.statements))
	for _, s := range d.statements {
		if slices.ContainsFunc(s.conditions, onFree) {
			if s.deny {
				continue
			}
			s.conditions = slices.DeleteFunc(slices.Clone(s.conditions), onFree)
		}
		assumed.statements = append(assumed.statements, s)
	}
	return &assumed
}
