package iam

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"iter"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/paging"
)

// maxInventory limits each list of credentials in a response.
const maxInventory = 1000

// creatorOf returns the value for a new credential's CreatedBy: the caller's links, in hexadecimal. A session of
// unknown origin adds "?".
func creatorOf(r *gate.Request) string {
	all := paging.Each(r.View.CallerLinks(r.Principal), func(l auth.Link) string {
		return hex.EncodeToString(l.Record[:])
	})
	if r.Principal.Role != "" && r.Principal.Origin == nil {
		all = append(all, "?")
	}
	return strings.Join(all, " ")
}

func describeAccess(r *gate.Request, q *kms.AccessRequest) (any, error) {
	var t *accessTarget
	var err error
	switch p := r.Principal; {
	case q.Name != "" || q.Issuer != "":
		t, err = findTarget(r, q)
	case p.Session != nil:
		return describeOwnSession(r), nil
	case p.Type == kms.TypeRoot:
		t, err = identityTarget(r, rootType, kms.AccessRoot)
	default:
		t, err = identityTarget(r, user, p.Name)
	}
	if err != nil {
		return nil, err
	}
	if q.Name == "" { // This needs no permission, so it must be cheap and reveal nothing about others.
		v := newInventory(r, t)
		v.addCredentialsOf(t.identity)
		v.NotTraced = []string{"Sessions, and credentials that you created for others, are not listed."}
		return &v.AccessAnswer, addLastUses(r, &v.AccessAnswer)
	}
	if _, err := r.NextItem(); err != nil { // Wait for a CPU core, because many records may be decrypted.
		return nil, err
	}
	answer := takeInventory(r, t)
	return answer, addLastUses(r, answer)
}

// describeOwnSession shows a session only itself, because others may hold the other credentials of its role or user.
func describeOwnSession(r *gate.Request) *kms.AccessAnswer {
	p, s := r.Principal, r.Principal.Session
	kinds := map[string]string{kms.TypeRoot: kms.AccessRoot, kms.TypeUser: kms.AccessUser}
	who := kms.AccessIdentity{Type: cmp.Or(kinds[p.Type], kms.AccessRole), Name: cmp.Or(p.Name, kms.AccessRoot),
		ARN: cmp.Or(p.Role, p.ARN)}
	own := kms.CredentialEntry{Type: "session", ID: s.AccessKeyID, HolderARN: who.ARN, Status: "active",
		CreatedAt: kms.Time(cmp.Or(s.Born, s.Issued)), ExpiresAt: kms.When(s.Expires), LastUsedAt: kms.When(r.LogNow())}
	if s.Certificate {
		cert := r.Call.Auth.TLS.PeerCertificates[0]
		own.Type, own.ID, own.CreatedAt, own.ExpiresAt = "client certificate", s.Name, cert.NotBefore, &cert.NotAfter
	}
	return &kms.AccessAnswer{Identity: who, Credentials: []kms.CredentialEntry{own}, Created: []kms.CredentialEntry{},
		NotTraced: []string{"Only the credential of this request is listed."}}
}

// addLastUses asks all nodes when the identity's own access keys and KMIP certificates were last used.
func addLastUses(r *gate.Request, a *kms.AccessAnswer) error {
	silent := 0
	for i, e := range a.Credentials {
		if c, err := r.View.AccessKey(e.ID); err == nil {
			last, missing, err := lastUseOf(r, c)
			if err != nil {
				return err
			}
			a.Credentials[i].LastUsedAt, silent = kms.When(last.At), max(silent, missing)
		}
	}
	i, err := r.View.Identity(r.Scope.Account, kms.IdentityKey(kms.TypeUser, a.Identity.Name))
	if err == nil && i.KMIP != nil {
		uses, missing, err := askCertificateUses(r)
		if err != nil {
			return err
		}
		for _, c := range uses.describe(r, &i.Identity).Certificates {
			n := slices.IndexFunc(a.Credentials, func(e kms.CredentialEntry) bool { return e.ID == c.SHA256 })
			if n >= 0 {
				a.Credentials[n].LastUsedAt, silent = c.LastUsedAt, max(silent, missing)
			}
		}
	}
	if silent > 0 {
		a.NotTraced = append(a.NotTraced, text.Count(silent, "node")+" did not respond, so a credential may have "+
			"been used more recently than shown.")
	}
	return nil
}

// inventoryAfterChange waits only briefly for last uses, so that a node that is down does not hold up a suspension.
func inventoryAfterChange(r *gate.Request, t *accessTarget) *kms.AccessAnswer {
	answer, outer := takeInventory(r, t), r.Ctx
	ctx, cancel := context.WithTimeout(outer, 500*time.Millisecond)
	defer cancel()
	r.Ctx = ctx
	_ = addLastUses(r, answer) // The change was applied. On an error, the last uses stay unknown.
	r.Ctx = outer
	return answer
}

// inventory collects the stored credentials that an identity holds, or has created for others.
type inventory struct {
	kms.AccessAnswer
	r      *gate.Request
	target *accessTarget
	record fsm.ID // of the target's suspension, by which sessions and credentials refer to it

	unattributed, unreadable, omitted int
}

func newInventory(r *gate.Request, t *accessTarget) *inventory {
	v := &inventory{r: r, target: t, record: t.ref(r).ID}
	v.Credentials, v.Created = []kms.CredentialEntry{}, []kms.CredentialEntry{}
	if t.identity != nil { // The view may be newer than the one in which the name was resolved.
		if i, err := r.View.Identity(r.Scope.Account, t.key); v.readable(err) {
			t.identity = i
		}
	}
	if s, err := r.View.Suspension(t.ref(r)); v.readable(err) {
		t.setStatus(s)
	}
	v.Identity = t.AccessIdentity
	return v
}

// takeInventory never fails, because it also runs after a suspension was applied. It names what it could not read.
func takeInventory(r *gate.Request, t *accessTarget) *kms.AccessAnswer {
	v := newInventory(r, t)
	for _, i := range r.View.PrincipalIdentities(r.Scope.Account, "", math.MaxInt) {
		v.addCredentialsOf(i)
	}
	if r.Principal.Operator { // CreateAccount returns an access key of the new root.
		for _, a := range r.View.Accounts("", math.MaxInt) {
			if root, err := r.View.Identity(a.ID, ""); !a.Operator && v.readable(err) {
				v.addCredentialsOf(root)
			}
		}
	}
	v.addSecretIDs()
	v.addTokens()
	v.NotTraced = v.notTraced()
	return &v.AccessAnswer
}

func (v *inventory) readable(err error) bool {
	if err != nil && !errors.Is(err, catalog.ErrNotFound) {
		v.unreadable++
	}
	return err == nil
}

// add lists a credential if the target holds it (own) or has created it.
func (v *inventory) add(e kms.CredentialEntry, holder *catalog.Identity, createdBy string, own bool) {
	target := v.target.identity
	list := &v.Created
	switch own = own || holder == target; {
	case own:
		list = &v.Credentials
	case strings.Contains(createdBy, hex.EncodeToString([]byte(v.record))):
	default:
		possible := (target == nil || e.CreatedAt.UnixMilli() >= target.Created) && (holder.Type != kms.TypeRoot ||
			holder.Account != v.r.Scope.Account && e.CreatedAt.UnixMilli() == holder.Created)
		if possible && (createdBy == "" || strings.HasSuffix(createdBy, "?")) {
			v.unattributed++
		}
		return
	}
	account, err := v.r.View.Account(holder.Account)
	switch e.HolderARN = holder.ARN(v.r.Partition); {
	case e.Status != "":
	case e.ExpiresAt != nil && e.ExpiresAt.UnixMilli() <= v.r.LogNow():
		e.Status = "expired"
	case holder.Disabled, own && v.target.Suspended, err == nil && account.Stopped():
		e.Status = "suspended"
	default:
		e.Status = "active"
	}
	if len(*list) == maxInventory {
		v.omitted++
	} else {
		*list = append(*list, e)
	}
}

func (v *inventory) addCredentialsOf(i *catalog.Identity) {
	for _, c := range v.r.View.Credentials(i.Account, i.ID) {
		e := kms.CredentialEntry{Type: "access key", ID: c.AccessKeyID, CreatedAt: kms.Time(c.Created)}
		if c.Disabled {
			e.Status = "inactive"
		}
		v.add(e, i, c.CreatedBy, false)
	}
	if i.KMIP != nil {
		for _, c := range i.KMIP.Certificates {
			v.add(kms.CredentialEntry{Type: "KMIP certificate", ID: hex.EncodeToString(c.SHA256[:]),
				CreatedAt: kms.Time(c.Added), ExpiresAt: kms.When(c.Expires)}, i, c.CreatedBy, false)
		}
	}
}

// role returns the role of a secret ID or token, or nil if it was deleted.
func (v *inventory) role(name, id string) *catalog.Identity {
	i, err := v.r.View.Identity(v.r.Scope.Account, kms.IdentityKey(kms.TypeRole, name))
	if !v.readable(err) || i.ID != id {
		return nil
	}
	return i
}

func loginsOfAccount(r *gate.Request, kind fsm.Kind) iter.Seq[fsm.Ref] {
	return recordsIn(r.View, kind, r.View.IDs().LoginsOf(kind, r.Scope.Account, "")[1], "")
}

func (v *inventory) addSecretIDs() {
	for ref := range loginsOfAccount(v.r, fsm.KindSecretID) {
		s, err := v.r.View.SecretID(ref, v.r.LogNow())
		if !v.readable(err) {
			continue
		}
		if i := v.role(s.Role, s.Identity); i != nil {
			e := kms.CredentialEntry{Type: "secret ID", ID: s.Accessor, CreatedAt: kms.Time(s.Created),
				ExpiresAt: kms.When(s.Expires)}
			ref := v.r.View.IDs().Suspension(s.Account, "auth/", s.Accessor)
			if own, err := v.r.View.Suspension(ref); v.readable(err) && own.Since != 0 {
				e.Status = "suspended"
			}
			v.add(e, i, s.CreatedBy, ref.ID == v.record)
		}
	}
}

func (v *inventory) addTokens() {
	if v.target.Type == kms.AccessUser || v.target.Type == kms.AccessRoot {
		return // Only a login stores its token.
	}
	isTarget := func(l auth.Link) bool { return fsm.ID(l.Record[:]) == v.record }
	for ref := range loginsOfAccount(v.r, fsm.KindStoredToken) {
		t, s, err := v.r.View.StoredToken(ref)
		if !v.readable(err) || s.Expires <= v.r.LogNow() || s.Counted && t.UsesLeft == 0 ||
			!slices.ContainsFunc(v.r.View.SessionLinks(s), isTarget) {
			continue
		}
		if _, valid := v.r.View.Assumed(s); valid {
			v.add(kms.CredentialEntry{Type: "token", ID: s.AccessKeyID, CreatedAt: kms.Time(t.Created),
				ExpiresAt: kms.When(s.Expires)}, v.role(s.Role, s.RoleID), "", true)
		}
	}
}

func (v *inventory) notTraced() (all []string) {
	note := func(when bool, format string, args ...any) {
		if when {
			all = append(all, fmt.Sprintf(format, args...))
		}
	}
	view := v.r.View
	taken, _ := view.State().Get(fsm.KindLevel, fsm.LevelID(5)) // It added the origins of sessions.
	older := slices.ContainsFunc(view.Identities(v.r.Scope.Account, kms.TypeRole, "", math.MaxInt),
		func(i *catalog.Identity) bool { return i.Created < taken.Stamp })
	if i := v.target.identity; i != nil && i.Type != kms.TypeRoot {
		older = i.Created < taken.Stamp
	}
	note(v.r.Op == kms.OpDescribeAccess, "Sessions and client certificates are not stored, so they are not listed.")
	note(older,
		"Sessions that were created by role chaining before the upgrade to level 5 (%s) cannot be traced to an "+
			"identity, nor can sessions derived from them. To revoke these sessions, run "+
			"'lockstep role revoke-sessions' for each role, in each account that the identity could reach.",
		audit.Stamp(kms.Time(taken.Stamp)))
	note(v.unattributed > 0, "The creator of %s is unknown, because creators are recorded only from level 5.",
		text.Count(v.unattributed, "other credential"))
	note(v.unreadable > 0, "%s could not be read.", text.Count(v.unreadable, "record"))
	note(v.omitted > 0, "The lists omit %s.", text.Count(v.omitted, "more credential"))
	note(v.target.Issuer != "", "The same person or workload counts as a separate identity if it uses another "+
		"issuer, another subject, or another account that trusts this issuer.")
	return append(all, "This report omits secrets that the identity has read, and credentials that it has created in "+
		"other accounts. It also omits the identity's changes to policies, grants and providers. Use the audit log "+
		"to find them.")
}
