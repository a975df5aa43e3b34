package iam

import (
	"crypto/rand"
	"errors"
	"strings"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/paging"
)

const (
	maxMetadataSize    = 1024
	maxMetadataEntries = 50
)

func secretIDHandlers(all map[*kms.Operation]*gate.Handler) {
	audited := gate.AuditResponse(func(_ *gate.Request, a *kms.SecretIDAnswer) []audit.Pair {
		return audit.Texts("accessor", a.Entry.Accessor)
	})
	all[kms.OpCreateSecretID] = gate.Write(nil, createSecretID, replaySecretID, audited)
	all[kms.OpImportSecretID] = gate.Write(nil, importSecretID, replaySecretID, audited)
	all[kms.OpListSecretIDs] = gate.Read(nil, listSecretIDs)
	all[kms.OpListSecretIDs].AddAlternate(gate.Read(nil, lookUpSecretID))
	all[kms.OpDeleteSecretID] = gate.Write(nil, deleteSecretID, replaySecretID)
	all[kms.OpDeleteSecretID].AddAlternate(gate.Write(nil, destroySecretID, replaySecretID))
	all[kms.OpGetRole].AddAlternate(gate.Read(nil, getAppRole))
}

// asUUID writes half of a hash in the form that Vault's ids have.
func asUUID(h [32]byte) string { return kms.UUID([16]byte(h[:16])) }

func accessorOf(r *gate.Request, i *catalog.Identity, secret kms.SensitiveString) string {
	return asUUID(r.View.IDs().Hash("accessor", i.Account, i.ID, string(secret)))
}

func secretFromSeed(r *gate.Request, seed string) kms.SensitiveString {
	return kms.SensitiveString(asUUID(r.View.IDs().Hash("secret id", seed)))
}

func secretIDRef(r *gate.Request, i *catalog.Identity, accessor string) fsm.Ref {
	return r.View.IDs().SecretID(i.Account, i.ID, accessor)
}

func createSecretID(r *gate.Request, q *kms.CreateSecretIDRequest) (*gate.Change, error) {
	seed := rand.Text()
	return addSecretID(r, &kms.ImportSecretIDRequest{Name: q.Name, SecretID: secretFromSeed(r, seed),
		Lifetime: q.Lifetime, Uses: q.Uses, Metadata: q.Metadata}, seed)
}

func importSecretID(r *gate.Request, q *kms.ImportSecretIDRequest) (*gate.Change, error) {
	return addSecretID(r, q, "")
}

// checkSecretID checks a new secret id against the settings of its role.
func checkSecretID(q *kms.ImportSecretIDRequest, i *catalog.Identity) error {
	exceeds := func(asked *int, limit int) bool { return asked != nil && limit > 0 && (*asked == 0 || *asked > limit) }
	size := 0
	for key, value := range q.Metadata {
		size += len(key) + len(value)
	}
	switch l, secret := i.LoginSettings(), string(q.SecretID); {
	case l.RoleID == "":
		return kms.Errorf(kms.CodeNotFound,
			"The role has no role ID yet. Set one with 'lockstep role update %s --role-id ID'.",
			i.Name)
	case secret == l.RoleID:
		return kms.Errorf(kms.CodeValidation, "The secret ID must differ from the role ID, which is not secret.")
	case exceeds(q.Lifetime, l.SecretIDTTL):
		return kms.Errorf(kms.CodeValidation,
			"A secret ID of this role must have a lifetime of 1 to %d seconds.", l.SecretIDTTL)
	case exceeds(q.Uses, l.SecretIDUses):
		return kms.Errorf(kms.CodeValidation, "A secret ID of this role must allow 1 to %d uses.", l.SecretIDUses)
	case size > maxMetadataSize || len(q.Metadata) > maxMetadataEntries:
		return kms.Errorf(kms.CodeValidation, "Metadata can have at most %d entries and %d bytes.", maxMetadataEntries,
			maxMetadataSize)
	case strings.TrimSpace(secret) != secret || strings.Contains(secret, "\n"):
		return kms.Errorf(kms.CodeValidation, "A secret ID must be one line, without leading or trailing spaces.")
	}
	return nil
}

// addSecretID need not ask for the level, because no role has a role id below it.
func addSecretID(r *gate.Request, q *kms.ImportSecretIDRequest, seed string) (*gate.Change, error) {
	i, err := findAppRole(r, q.Name)
	if err != nil {
		return nil, err
	}
	if err := checkSecretID(q, i); err != nil {
		return nil, err
	}
	s := &kms.SecretID{Schema: 1, Account: i.Account, Role: i.Name, Identity: i.ID, Created: r.LogNow(), Seed: seed,
		Accessor: accessorOf(r, i, q.SecretID), UsesLeft: gate.OrElse(q.Uses, i.Logins.SecretIDUses),
		Epoch: r.View.Epoch(), Metadata: q.Metadata, CreatedBy: creatorOf(r)}
	if seconds := gate.OrElse(q.Lifetime, i.Logins.SecretIDTTL); seconds > 0 {
		s.Expires = s.Created + int64(seconds)*1000
	}
	ref := secretIDRef(r, i, s.Accessor)
	_, err = r.View.SecretID(ref, s.Created)
	if err := gate.RequireAbsent(err,
		"The role already has this secret ID, with the accessor %s.", s.Accessor); err != nil {
		return nil, err
	}
	scopes := r.View.IDs().LoginsOf(fsm.KindSecretID, i.Account, i.ID)
	deletions, err := makeRoom(r, fsm.KindSecretID, i.Account, i.ID, limits.RoleSecretIDs, limits.AccountSecretIDs)
	if err != nil {
		return nil, err
	}
	c := &gate.Change{Event: "secret_id.created", Answer: secretIDAnswer(r, s)}
	err = c.Put(r, ref, s, scopes...)
	if !r.View.Has(ref) { // Otherwise it replaces its own ended record.
		c.Writes = append(c.Writes, deletions...)
	}
	return c, err
}

func secretIDEntry(s *kms.SecretID) kms.SecretIDEntry {
	return kms.SecretIDEntry{Accessor: s.Accessor, CreatedAt: kms.Time(s.Created), ExpiresAt: kms.When(s.Expires),
		UsesLeft: s.UsesLeft, Metadata: s.Metadata}
}

func secretIDAnswer(r *gate.Request, s *kms.SecretID) *kms.SecretIDAnswer {
	a := &kms.SecretIDAnswer{Entry: secretIDEntry(s)}
	if s.Seed != "" {
		a.SecretID = secretFromSeed(r, s.Seed)
	}
	return a
}

func replaySecretID(r *gate.Request, rs *gate.Records) (any, error) {
	if _, err := findAppRole(r, gate.FieldOf[string](r.Call.Request, "Name")); err != nil {
		return nil, err
	}
	if r.Op == kms.OpDeleteSecretID {
		return &kms.Empty{}, nil
	}
	s, err := gate.Record[kms.SecretID](rs, fsm.KindSecretID)
	if err != nil {
		return nil, err
	}
	if s.Accessor == "" {
		return nil, kms.Errorf(kms.CodeNotFound, "This request is a retry. The secret ID that the original request "+
			"created is no longer valid.")
	}
	return secretIDAnswer(r, s), nil
}

func listSecretIDs(r *gate.Request, q *kms.ListSecretIDsRequest) (any, error) {
	i, err := findAppRole(r, q.Name)
	if err != nil {
		return nil, err
	}
	p, err := paging.Of(r, q.Marker, q.Limit, defaultPageSize)
	if err != nil {
		return nil, err
	}
	var all []*kms.SecretID
	prefix := secretIDRef(r, i, "").ID
	now := r.LogNow()
	r.View.State().Ascend(fsm.KindSecretID, prefix+fsm.ID(p.After+"\x00"), func(id fsm.ID, _ fsm.Record) bool {
		if !strings.HasPrefix(string(id), string(prefix)) {
			return false
		}
		s, failed := r.View.SecretID(fsm.Ref{Kind: fsm.KindSecretID, ID: id}, now)
		if failed == nil {
			all = append(all, s)
		} else if !errors.Is(failed, catalog.ErrNotFound) {
			err = failed
		}
		return err == nil && len(all) < p.ReadLimit
	})
	if err != nil {
		return nil, err
	}
	shown, next := paging.Cut(p, all, func(s *kms.SecretID) string { return s.Accessor })
	return &kms.ListSecretIDsAnswer{SecretIDs: paging.Each(shown, secretIDEntry), NextMarker: next}, nil
}

// OneSecretID is the form of ListSecretIDs and DeleteSecretID for Vault's clients, which name a secret id by itself or
// by its accessor. The response to the former is a *kms.SecretIDEntry.
type OneSecretID struct {
	Name     string              `is:"required,RoleName"`
	Accessor string              `is:"Accessor"`
	SecretID kms.SensitiveString `is:"SecretID"`
}

// ErrNoSecretID is the cause of the error for a secret id that is missing, although its role is there.
var ErrNoSecretID = errors.New("no such secret id")

func errNoSecretID() error {
	return kms.Errorf(kms.CodeNotFound, "The role has no such secret ID.").WithCause(ErrNoSecretID)
}

func findSecretID(r *gate.Request, q *OneSecretID) (fsm.Ref, error) {
	i, err := findAppRole(r, q.Name)
	if err != nil {
		return fsm.Ref{}, err
	}
	accessor := q.Accessor
	if accessor == "" {
		accessor = accessorOf(r, i, q.SecretID)
	}
	ref := secretIDRef(r, i, accessor)
	if !r.View.Has(ref) {
		return ref, errNoSecretID()
	}
	r.ReplaceNote("accessor", accessor) // Until here it might have been a secret id in the wrong place.
	return ref, nil
}

func lookUpSecretID(r *gate.Request, q *OneSecretID) (any, error) {
	ref, err := findSecretID(r, q)
	if err != nil {
		return nil, err
	}
	s, err := r.View.SecretID(ref, r.LogNow())
	if errors.Is(err, catalog.ErrNotFound) {
		return nil, errNoSecretID()
	}
	if err != nil {
		return nil, err
	}
	return new(secretIDEntry(s)), nil
}

func deleteSecretID(r *gate.Request, q *kms.DeleteSecretIDRequest) (*gate.Change, error) {
	return destroySecretID(r, &OneSecretID{Name: q.Name, Accessor: q.Accessor})
}

func destroySecretID(r *gate.Request, q *OneSecretID) (*gate.Change, error) {
	ref, err := findSecretID(r, q)
	if err != nil {
		return nil, err
	}
	c := &gate.Change{Event: "secret_id.deleted", Answer: &kms.Empty{}}
	return c, c.Delete(r, ref, &kms.SecretID{Schema: 1})
}
