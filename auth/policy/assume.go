package policy

import "slices"

// Assuming returns a copy of the document that assumes the best case for some condition keys. The function free selects
// those keys. Allow statements lose their conditions on those keys, and Deny statements with such a condition are
// dropped. If the result denies a request, the original document denies it for all values of those keys. Use the result
// only for analysis, never to authorize a request.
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
