package migratecmd

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/migratecmd/vaultdraft"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

// The text lists this many entries of a kind. The JSON has all.
const vaultMaxListed = 20

// vaultReport is what a run of 'migrate vault' did and found.
type vaultReport struct {
	Keys         []vaultOutcome      `json:"keys"`
	Secrets      []kvOutcome         `json:"secrets,omitempty"`
	FailedMounts []vaultMountFailure `json:"failed_mounts,omitempty"`
	vaultdraft.Draft
	Notes    []string `json:"notes,omitempty"`
	Warnings []string `json:"warnings,omitempty"` // what makes programs fail or loses data unless somebody acts
	// Differences holds what is not as in Vault, apart from that of single keys and secrets.
	Differences []string `json:"differences,omitempty"`
	gaps        []string

	isVerification bool
}

type vaultMountFailure struct {
	Mount string `json:"mount"`
	Error string `json:"error"`
}

func (r *vaultReport) addNote(format string, args ...any) {
	r.Notes = append(r.Notes, fmt.Sprintf(format, args...))
}

func (r *vaultReport) addWarning(format string, args ...any) {
	r.Warnings = append(r.Warnings, fmt.Sprintf(format, args...))
}

func (r *vaultReport) addDifference(format string, args ...any) {
	r.Differences = append(r.Differences, fmt.Sprintf(format, args...))
}

// addGap names a comparison with earlier runs that could not be made. Nothing is left uncopied, so it is a warning,
// unless --only has asked for it, or --verify is to vouch for it.
func (r *vaultReport) addGap(format string, args ...any) {
	r.gaps = append(r.gaps, fmt.Sprintf(format, args...))
}

// difference returns an error that counts the differences from Vault, or nil.
func (r *vaultReport) difference() error {
	n := len(r.Differences)
	for _, k := range r.Keys {
		n += len(k.Differences)
	}
	for _, s := range r.Secrets {
		n += len(s.Differences)
	}
	if n == 0 {
		return nil
	}
	return fmt.Errorf("the report lists %s from Vault", text.Count(n, "difference"))
}

// keyPath names a key in a report, without its mount if that is the usual one.
func keyPath(mount, name string) string {
	if mount == kms.TransitMount {
		return name
	}
	return mount + "/" + name
}

// conclude adds what follows from the outcomes as a whole.
func (r *vaultReport) conclude(o vaultOptions) {
	r.isVerification = o.verify
	if o.verify || o.only != nil {
		r.Differences = append(r.Differences, r.gaps...)
	} else {
		r.Warnings = append(r.Warnings, r.gaps...)
	}
	var hidden, expiring, removed []string
	for _, s := range r.Secrets {
		if s.Removed != nil {
			removed = append(removed, s.Name)
		}
		if s.Hidden != nil {
			hidden = append(hidden, s.Name)
		}
		if s.Expires {
			expiring = append(expiring, s.Name)
		}
	}
	if removed != nil {
		r.addNote("Versions that Vault has removed are soft-deleted in Lockstep, where 'lockstep secret undelete' "+
			"can restore them: %s.", someOf(removed))
	}
	if hidden != nil {
		r.addWarning("Vault does not export soft-deleted versions, so they count as destroyed in Lockstep, and only "+
			"Vault has their values. To copy such a version, run 'vault kv undelete' and migrate again: %s.",
			someOf(hidden))
	}
	if expiring != nil {
		r.addDifference("Versions do not expire in Lockstep (delete_version_after), so these secrets stay "+
			"readable: %s.",
			someOf(expiring))
	}
	if slices.ContainsFunc(r.Keys, func(k vaultOutcome) bool { return vaultSpecs[k.Type] == kms.SymmetricDefault }) {
		r.addWarning("A new ciphertext is up to 116 characters longer than Vault's. Widen the columns that store " +
			"ciphertexts before programs encrypt or rewrap in Lockstep.")
	}
	if o.mount != kms.TransitMount || o.prefix != "" {
		r.addNote("Clients find the keys at the mount transit, as %sNAME. To keep their Vault paths, use "+
			"--only.", o.prefix)
	}
	if len(r.Policies)+len(r.Methods) > 0 && !o.checksAccess() {
		r.addNote("Policies and roles are not copied. --draft FILE writes their equivalents as a script to review.")
	} else if o.draftFile != "" {
		r.addNote("Policies and roles are not copied. Review %s, which creates their equivalents, then run it with sh.",
			o.draftFile)
	}
}

func someOf(names []string) string {
	if len(names) > vaultMaxListed {
		return fmt.Sprintf("%s and %d more, which -o json lists", strings.Join(names[:vaultMaxListed], ", "),
			len(names)-vaultMaxListed)
	}
	return strings.Join(names, ", ")
}

// failure returns an error that counts what could not be moved, or nil.
func (r *vaultReport) failure(o vaultOptions) error {
	keys, secrets := 0, 0
	for _, k := range r.Keys {
		keys += min(len(k.Error), 1)
	}
	for _, s := range r.Secrets {
		secrets += min(len(s.Error), 1)
	}
	var parts []string
	if keys > 0 {
		parts = append(parts, fmt.Sprintf("%d of %s", keys, text.Count(len(r.Keys), "key")))
	}
	if secrets > 0 {
		parts = append(parts, fmt.Sprintf("%d of %s", secrets, text.Count(len(r.Secrets), "secret")))
	}
	if len(r.FailedMounts) > 0 {
		parts = append(parts, text.Count(len(r.FailedMounts), "mount"))
	}
	if parts == nil {
		return r.difference()
	}
	failed := strings.Join(parts, " and ")
	switch {
	case o.verify && r.difference() != nil:
		return fmt.Errorf("%s could not be verified, and %w", failed, r.difference())
	case o.verify:
		return fmt.Errorf("%s could not be verified", failed)
	case o.dryRun:
		return fmt.Errorf("%s could not be migrated yet: see the report", failed)
	}
	return fmt.Errorf("%s could not be migrated: keep Vault for those items", failed)
}

// print writes the report. Warnings come last, where they stay on the screen.
func (r *vaultReport) print(w io.Writer) {
	tables := slices.DeleteFunc([][][]any{r.keyRows(), r.secretRows(), r.policyRows(), r.roleRows()},
		func(rows [][]any) bool { return len(rows) == 1 })
	if len(tables) == 0 {
		fmt.Fprintln(w, "No keys or secrets were found.")
	}
	for i, rows := range tables {
		if i > 0 {
			fmt.Fprintln(w)
		}
		for _, row := range rows {
			cli.Row(w, row...)
		}
	}
	for _, k := range r.Keys {
		printList(w, keyPath(k.Mount, k.Name), slices.Concat([]string{k.Error}, k.Differences, k.Notes))
	}
	remarked := slices.DeleteFunc(slices.Clone(r.Secrets),
		func(s kvOutcome) bool { return s.Error == "" && s.Differences == nil })
	slices.SortStableFunc(remarked, func(a, b kvOutcome) int { return min(len(b.Error), 1) - min(len(a.Error), 1) })
	for _, s := range remarked[:min(len(remarked), vaultMaxListed)] {
		printList(w, s.Name, append([]string{s.Error}, s.Differences...))
	}
	if more := len(remarked) - vaultMaxListed; more > 0 {
		fmt.Fprintf(w, "\nUse -o json to see the errors and differences of %s.\n", text.Count(more, "more secret"))
	}
	for _, m := range r.FailedMounts {
		printList(w, m.Mount+"/", []string{m.Error})
	}
	if !r.isVerification { // There, they are among the differences.
		r.printRemarks(w)
	}
	printList(w, "Notes", r.Notes)
	printList(w, "WARNING", append(r.keyWarnings(), r.Warnings...))
	printList(w, "DIFFERENT FROM VAULT", r.Differences)
}

// keyWarnings returns each warning about keys once, with the keys that it concerns.
func (r *vaultReport) keyWarnings() (warnings []string) {
	names := map[string][]string{}
	for _, k := range r.Keys {
		for _, warning := range k.Warnings {
			if names[warning] == nil {
				warnings = append(warnings, warning)
			}
			names[warning] = append(names[warning], cli.Cell(keyPath(k.Mount, k.Name)))
		}
	}
	for i, warning := range warnings {
		warnings[i] += " Keys: " + someOf(names[warning]) + "."
	}
	return warnings
}

func (r *vaultReport) keyRows() [][]any {
	rows := [][]any{{"NAME", "TYPE", "VERSIONS", "RESULT"}}
	for _, k := range r.Keys {
		if k.NeedsExportable {
			k.Result = "not exportable yet"
		}
		if k.Tested {
			k.Result += ", tested"
		}
		rows = append(rows, []any{keyPath(k.Mount, k.Name), k.Type, k.Moved + k.Present, k.Result})
	}
	return rows
}

// secretRows has a row for each mount and result, since a mount may have thousands of entries.
func (r *vaultReport) secretRows() [][]any {
	type group struct{ mount, result string }
	var groups []group
	secrets, versions := map[group]int{}, map[group]int{}
	for _, s := range r.Secrets {
		g := group{s.Mount, s.Result}
		if secrets[g]++; secrets[g] == 1 {
			groups = append(groups, g)
		}
		versions[g] += s.Moved + s.Present
	}
	rows := [][]any{{"KV MOUNT", "SECRETS", "VERSIONS", "RESULT"}}
	for _, g := range groups {
		rows = append(rows, []any{g.mount + "/", secrets[g], versions[g], g.result})
	}
	return rows
}

func draftState(isDrafted bool, review []string) string {
	switch {
	case !isDrafted:
		return "none"
	case review != nil:
		return text.Count(len(review), "remark")
	}
	return "whole"
}

func (r *vaultReport) policyRows() [][]any {
	rows := [][]any{{"POLICY", "DRAFT"}}
	for _, p := range r.Policies {
		rows = append(rows, []any{p.Name, draftState(p.Document != nil, p.Review)})
	}
	return rows
}

// policyCell names the policies of a role, or counts them if the names would make the table too wide.
func policyCell(names []string) string {
	if all := strings.Join(names, ","); len(all) <= 30 || len(names) == 1 {
		return all
	}
	return fmt.Sprintf("%d policies", len(names))
}

func (r *vaultReport) roleRows() [][]any {
	rows := [][]any{{"AUTH MOUNT", "TYPE", "ROLE", "POLICIES", "DRAFT"}}
	for _, m := range r.Methods {
		if len(m.Roles) == 0 {
			rows = append(rows, []any{m.Path + "/", m.Type, "", "", "none"})
		}
		for _, role := range m.Roles {
			rows = append(rows, []any{m.Path + "/", m.Type, role.Name, policyCell(role.Policies),
				draftState(role.Commands != "", role.Review)})
		}
	}
	return rows
}

// printList writes a title and the items that are not empty, if there are any.
func printList(w io.Writer, title string, items []string) {
	items = slices.DeleteFunc(slices.Clone(items), func(item string) bool { return item == "" })
	if len(items) > 0 {
		fmt.Fprintf(w, "\n%s:\n", cli.Cell(title))
	}
	for _, item := range items {
		printBullet(w, cli.Advice(w, item))
	}
}
