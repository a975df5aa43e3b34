package names

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/kms"
)

// federated is a person or workload that signs in through a provider. Only the audit log knows which ones exist.
type federated struct{ subject, issuer string }

// federatedNamed returns the identities of the caller's account that have signed in with a subject, an email address
// or a user name. Only a subject is case-sensitive.
func (r *Resolver) federatedNamed(name string) (all []federated, complete bool, err error) {
	recorded := strings.ToLower(kms.SessionName(strings.ToLower(name))) // as in auth.Origin.Name
	if all, complete, err = r.appendFederated(nil, name, name); err != nil || recorded == name {
		return all, complete, err
	}
	all, alsoComplete, err := r.appendFederated(all, recorded, name)
	return all, complete && alsoComplete, err
}

// appendFederated reads the latest calls of a name, which also finds certificates, and a bounded number of its logins.
func (r *Resolver) appendFederated(all []federated, name, subject string) (_ []federated, complete bool, err error) {
	_, account, err := r.Home()
	if err != nil {
		return nil, false, err
	}
	q := kms.LookupEventsRequest{Principal: name, AccountID: account, Limit: 200}
	complete = true
	for range maxNamePages {
		page, err := Call[kms.LookupEventsAnswer](r, kms.OpLookupEvents, &q)
		if err != nil {
			return all, false, err
		}
		for _, line := range page.Events {
			var e struct {
				UserIdentity struct {
					Origin struct{ AccountID, PrincipalID, Name, Issuer string }
				}
			}
			_ = json.Unmarshal(line, &e) // An unreadable record has no origin.
			o := e.UserIdentity.Origin
			if one := (federated{o.PrincipalID, o.Issuer}); o.AccountID == account && o.Issuer != "" &&
				(o.PrincipalID == subject || o.Name == name) && !slices.Contains(all, one) {
				all = append(all, one)
			}
		}
		if complete = complete && page.SilentNodes == 0; page.NextMarker == "" {
			return all, complete, nil
		}
		if q.Marker = page.NextMarker; q.EventName == "" {
			q.EventName, q.Marker = kms.OpAssumeRoleWithWebIdentity.Name, ""
		}
	}
	return all, false, nil
}

// Namesakes returns a warning if Trail takes a name for a user or role, although people also sign in with it.
func (r *Resolver) Namesakes(name string) string {
	if !isName(name) {
		return ""
	}
	people, _, _ := r.federatedNamed(name) // The search itself reports what cannot be read.
	if len(people) == 0 {
		return ""
	}
	arns, _ := r.everNamed(name, []string{"user", "role"})
	if len(arns) != 1 {
		return ""
	}
	var others []string
	for _, p := range people {
		others = append(others, "subject/"+kms.Printable(p.subject))
	}
	return "This shows only " + arns[0] + ". Someone also signs in through a provider as " + name + ": search for " +
		strings.Join(others, " or ") + "."
}

// Access completes a request if its name is that of a federated identity, and refuses an ambiguous name. The node
// resolves the names of users and roles. For SuspendAccess it also refuses an unknown subject, which may stop nobody.
func (r *Resolver) Access(op *kms.Operation, q *kms.AccessRequest) (warning string, err error) {
	noun, _, qualified := strings.Cut(q.Name, "/")
	if q.Name == "" || q.Issuer == "" && (isARN(q.Name) || qualified && (noun == "user" || noun == "role")) {
		return "", nil
	}
	if op == kms.OpResumeAccess && q.Issuer != "" { // A suspended subject may since have become someone's name.
		if a, err := Call[kms.AccessAnswer](r, kms.OpDescribeAccess, q); err == nil && a.Identity.Suspended {
			return "", nil
		}
	}
	found, complete, _ := r.federatedNamed(q.Name)
	if !complete {
		warning = "The audit log could not be searched completely, so it is unknown whether someone else signs in " +
			"through a provider as " + kms.Printable(q.Name) + "."
	}
	if q.Issuer != "" {
		unseen, err := subjectAt(q, found)
		if unseen != "" && op == kms.OpSuspendAccess {
			return warning, kms.Errorf(kms.CodeNotFound, "Nothing was suspended. %s If the subject is correct, "+
				"add --exact.", unseen)
		}
		return strings.TrimSpace(unseen + " " + warning), err
	}
	if len(found) == 0 {
		return warning, nil
	}
	var others []string
	if isName(q.Name) {
		var hidden bool
		if others, hidden, err = r.existing(q.Name, "user", "role"); err != nil {
			return "", err
		} else if hidden || q.Deleted && len(others) == 0 {
			others = []string{"user/" + q.Name, "role/" + q.Name}
		}
	}
	return warning, choose(q, found, others)
}

// subjectAt resolves a name at a given issuer. Any text can be a subject, so an unknown one causes only a warning.
func subjectAt(q *kms.AccessRequest, found []federated) (warning string, err error) {
	found = slices.DeleteFunc(found, func(f federated) bool {
		_, name, _ := strings.Cut(f.issuer, "/")
		return q.Issuer != f.issuer && q.Issuer != name && !strings.HasSuffix(q.Issuer, "://"+name)
	})
	if len(found) == 0 && strings.HasPrefix(q.Issuer, "auth/") {
		return "", nil // The node checks the accessor.
	}
	if len(found) == 0 {
		return "No sign-in by " + kms.Printable(q.Name) + " at this issuer was found in the audit log. Check that " +
			"this is the exact subject (the claim sub), which is often not an email address.", nil
	}
	if slices.ContainsFunc(found, func(f federated) bool { return f.subject == q.Name }) {
		found = slices.DeleteFunc(found, func(f federated) bool { return f.subject != q.Name })
	}
	return "", choose(q, found, nil)
}

func choose(q *kms.AccessRequest, found []federated, others []string) error {
	for _, f := range found {
		others = append(others, kms.Printable(f.subject)+" --issuer "+f.issuer)
	}
	if len(others) > 1 {
		return errAmbiguous(q.Name, others)
	}
	// The issuer is not a typing error, and its sessions may have outlived it.
	q.Name, q.Issuer, q.Deleted = found[0].subject, found[0].issuer, true
	return nil
}
