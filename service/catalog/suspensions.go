package catalog

import (
	"cmp"
	"errors"
	"path"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
)

// ErrSuspended means that a session's origin, or one of its roles, is suspended or was after the session began.
var ErrSuspended = errors.New("the identity was suspended")

// Suspension returns the record of a suspension, which is empty if there is none.
func (v *View) Suspension(ref fsm.Ref) (kms.Suspension, error) {
	if !v.Has(ref) {
		return kms.Suspension{}, nil
	}
	body, err := v.Open(ref)
	if err != nil {
		return kms.Suspension{}, err
	}
	return *body.(*kms.Suspension), nil
}

func linkRef(l auth.Link) fsm.Ref { return fsm.Ref{Kind: fsm.KindSuspension, ID: fsm.ID(l.Record[:])} }

// appendLink adds the link to an identity, unless it is there already.
func (v *View) appendLink(all []auth.Link, account, issuer, name string) []auth.Link {
	record := [16]byte([]byte(v.IDs().Suspension(account, issuer, name).ID))
	if hasLink(all, record) {
		return all
	}
	return append(all, auth.Link{Record: record})
}

func hasLink(all []auth.Link, record [16]byte) bool {
	return slices.ContainsFunc(all, func(l auth.Link) bool { return l.Record == record })
}

// SessionLinks returns the identities that a session is derived from. For a session that does not list them, it returns
// those that its other fields name.
func (v *View) SessionLinks(s *auth.Session) (all []auth.Link) {
	if s.Links != nil {
		return s.Links
	}
	_, issuer, chained := strings.Cut(s.Issuer, ":sts::")
	switch o := s.KnownOrigin(); {
	case s.OfKey != "":
		if c, ok := v.credentials.Get(s.OfKey); ok {
			return v.appendLink(nil, c.Account, "", c.Holder)
		}
		return nil
	case o != nil && o.Issuer != "":
		all = v.appendLink(all, o.Account, o.Issuer, o.ID)
	case o != nil && strings.Contains(o.Name, ":user/"):
		all = v.appendLink(all, o.Account, "", kms.IdentityKey(kms.TypeUser, path.Base(o.Name)))
	case o != nil && strings.HasSuffix(o.Name, ":root"):
		all = v.appendLink(all, o.Account, "", kms.IdentityKey(kms.TypeRoot, ""))
	case chained:
		account, session, _ := strings.Cut(issuer, ":assumed-role/")
		all = v.appendLink(all, account, "", kms.IdentityKey(kms.TypeRole, path.Dir(session)))
	}
	return v.appendLink(all, s.Account, "", kms.IdentityKey(kms.TypeRole, s.Role))
}

// providerLink returns the link to the identity provider or trust anchor from which a session comes, if there is one.
// Deleting the provider raises its generation.
func (v *View) providerLink(s *auth.Session) []auth.Link {
	if o := s.KnownOrigin(); o != nil && strings.HasPrefix(o.Issuer, "arn:") && !s.Certificate {
		return v.appendLink(nil, o.Account, o.Issuer, "")
	}
	return nil
}

// linksToCheck is SessionLinks with the link to the provider. A session that lacks that link is judged by its time.
func (v *View) linksToCheck(s *auth.Session) []auth.Link {
	all := v.SessionLinks(s)
	for _, l := range v.providerLink(s) {
		if hasLink(all, l.Record) {
			continue
		}
		if record, err := v.Suspension(linkRef(l)); err == nil && record.Generation < s.Issued {
			l.Generation = record.Generation
		}
		all = append(slices.Clip(all), l)
	}
	return all
}

// CallerLinks returns the identities on whose behalf a caller acts.
func (v *View) CallerLinks(p *auth.Principal) []auth.Link {
	switch {
	case p.Session != nil:
		return slices.Clone(v.SessionLinks(p.Session))
	case p.Origin != nil:
		return v.appendLink(nil, p.Origin.Account, p.Origin.Issuer, p.Origin.ID)
	}
	return v.appendLink(nil, p.Account, "", kms.IdentityKey(p.Type, p.Name))
}

// SetOrigin records in a new session that it is derived from the caller. It may return ErrSuspended.
func (v *View) SetOrigin(s *auth.Session, caller *auth.Principal) error {
	if s.Origin = caller.Origin; caller.Type == kms.TypeUser || caller.Type == kms.TypeRoot {
		s.Origin = &auth.Origin{Account: caller.Account, ID: caller.UserID, Name: caller.ARN}
	}
	if caller.Session != nil { // s.Issuer has the caller's account.
		s.Via = slices.DeleteFunc(caller.Session.OtherAccounts(), func(account string) bool {
			return s.Origin != nil && account == s.Origin.Account
		})
	}
	if s.Links = v.CallerLinks(caller); s.Role != "" {
		s.Links = v.appendLink(s.Links, s.Account, "", kms.IdentityKey(kms.TypeRole, s.Role))
	}
	others := 1 // the origin
	for _, l := range v.providerLink(s) {
		others++
		if !hasLink(s.Links, l.Record) {
			s.Links = append(s.Links, l)
		}
	}
	if len(s.Links) > auth.MaxLinks {
		return kms.Errorf(kms.CodeValidation, "A role chain can have at most %d different roles.", auth.MaxLinks-others)
	}
	for i, l := range s.Links { // The caller was authenticated in this view, so its own generations are current.
		record, err := v.Suspension(linkRef(l))
		if err != nil {
			return err
		}
		if record.Since != 0 {
			return ErrSuspended
		}
		s.Links[i].Generation = record.Generation
	}
	return nil
}

// CheckSuspensions returns ErrSuspended if a suspension has ended the session.
func (v *View) CheckSuspensions(s *auth.Session) error { return v.checkLinks(s, v.linksToCheck(s)) }

func (v *View) checkLinks(s *auth.Session, links []auth.Link) error {
	for _, l := range links {
		record, err := v.Suspension(linkRef(l))
		if err != nil {
			return err
		}
		// A client certificate authenticates each request again, so only a current suspension stops it.
		if record.Since != 0 || !s.Certificate && record.Generation != 0 && record.Generation != l.Generation {
			return ErrSuspended
		}
	}
	return nil
}

// unsuspended reports whether no suspension has ended s. A record that cannot be decrypted counts as one. It adds the
// records to p.Refs, so that a lagging node cannot commit a change for a suspended identity.
func (v *View) unsuspended(p *auth.Principal, s *auth.Session) bool {
	links := v.linksToCheck(s)
	p.Refs = slices.Grow(slices.Clip(p.Refs), len(links)) // The principal of an access key shares its slice.
	recorded := false
	for _, l := range links {
		ref := linkRef(l)
		revision, live := v.state.Revision(ref.Kind, ref.ID)
		p.Refs = append(p.Refs, auth.Ref{Kind: uint8(ref.Kind), ID: string(ref.ID), Revision: revision})
		recorded = recorded || live
	}
	return !recorded || v.checkLinks(s, links) == nil
}

// otherAccountsActive reports whether s is derived from no suspended or disabled account. A record that is missing or
// cannot be decrypted counts as one. It adds the records to p.Refs, on which the cache and the guards depend.
func (v *View) otherAccountsActive(p *auth.Principal, s *auth.Session) bool {
	for _, id := range s.OtherAccounts() {
		a, err := v.Account(id)
		if err != nil || a.Stopped() {
			return false
		}
		p.Refs = append(p.Refs, auth.Ref{Kind: uint8(fsm.KindAccount), ID: string(a.Record), Revision: a.Revision})
	}
	return true
}

// isSuspended also reads the suspension's record, because a rejoin merges it separately from the identity's.
func (v *View) isSuspended(who *Identity) bool {
	if who.Disabled || v.reads == nil && v.state.Count(fsm.KindSuspension) == 0 {
		return who.Disabled
	}
	s, err := v.Suspension(v.IDs().Suspension(who.Account, "", who.Key()))
	return err != nil || s.Since != 0
}

// SuspendedName names the subject of a suspension in reports.
func SuspendedName(s *kms.Suspension) string {
	if s.Issuer != "" {
		return cmp.Or(kms.Printable(s.Name), "everyone") + " at " + s.Issuer
	}
	if s.Name == kms.IdentityKey(kms.TypeRoot, "") {
		return kms.AccessRoot
	}
	return strings.NewReplacer(kms.TypeUser+"/", "user/", kms.TypeRole+"/", "role/").Replace(s.Name)
}
