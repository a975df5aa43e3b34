package catalog

// KeyRegions returns the number of keys in each region, summed over all accounts.
func (v *View) KeyRegions() map[string]int {
	v.ReadUnguarded("all keys")
	all := map[string]int{}
	v.tenants.Scan(func(_ string, t *tenant) bool {
		for _, r := range t.regions {
			if keys := r.keys.Len(); keys > 0 {
				all[r.scope.Region] += keys
			}
		}
		return true
	})
	return all
}
