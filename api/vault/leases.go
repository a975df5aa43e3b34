package vault

// leaseRoutes respond as a Vault that has no leases. Boundary refuses a credential store whose token may not use them.
var leaseRoutes = []route{
	{"sys/leases/renew/{lease...}", verbs{write: unsupported("lease not found: Lockstep issues no leases")}},
	{"sys/leases/revoke/{lease...}", verbs{write: revokeLease}},
}

// revokeLease succeeds, as Vault does for a lease that it does not have.
func revokeLease(r *request) (*response, error) {
	r.flag("sync")
	if r.text("lease_id") == "" && r.vars["lease"] == "" {
		r.refuse("lease_id must be specified")
	}
	_, err := r.identify()
	a := noContent()
	a.warnings = []string{"nothing was revoked, because Lockstep issues no leases"}
	return a, err
}
