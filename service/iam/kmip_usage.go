package iam

import (
	"context"
	"encoding/hex"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// questionCertificates asks another member for the uses and refusals of an account's KMIP certificates.
const questionCertificates = 8

// certificateUses holds uses and refusals by the client's name. Each one's Operation is a useLabel.
type certificateUses map[string][]kms.KeyUse

func useLabel(sum [32]byte, refused bool) string {
	if refused {
		return "refused " + hex.EncodeToString(sum[:])
	}
	return "used " + hex.EncodeToString(sum[:])
}

func (u certificateUses) add(e catalog.CertificateEvent, at int64) {
	u[e.Client] = append(u[e.Client], kms.KeyUse{Operation: useLabel(e.SHA256, e.Refused), At: at})
}

func localCertificateUses(v *catalog.View, account string) certificateUses {
	uses := certificateUses{}
	for e, at := range v.CertificateEvents().All {
		if e.Account == account {
			uses.add(e, at)
		}
	}
	return uses
}

func handleCertificatesQuestion(_ context.Context, _ *gate.Gate, v *catalog.View, account *string) (any, error) {
	return localCertificateUses(v, *account), nil
}

// askCertificateUses collects what the members hold in memory, and counts those that do not respond.
func askCertificateUses(r *gate.Request) (uses certificateUses, silent int, err error) {
	uses = localCertificateUses(r.View, r.Scope.Account)
	silent, err = gate.AskMembers(r, questionCertificates, r.Scope.Account, func(theirs certificateUses) bool {
		for name, more := range theirs {
			uses[name] = append(uses[name], more...)
		}
		return true
	})
	return uses, silent, err
}

// latest combines u with a client's stored uses. It returns the times by useLabel, and whether u had a later one.
func (u certificateUses) latest(r *gate.Request, i *kms.Identity) (times map[string]int64, news bool) {
	times = map[string]int64{}
	for _, one := range r.View.StoredClientUses(i.Account, i.ID) {
		times[one.Operation] = one.At
	}
	for _, one := range u[i.Name] {
		if at := min(one.At, r.LogNow()); at > times[one.Operation] {
			times[one.Operation], news = at, true
		}
	}
	return times, news
}

// describe is like kmipClientEntry, and adds the last uses and refusals.
func (u certificateUses) describe(r *gate.Request, i *kms.Identity) kms.KMIPClientEntry {
	entry := kmipClientEntry(r, i)
	times, _ := u.latest(r, i)
	last := func(sum [32]byte) (used, refused *time.Time) {
		return kms.When(times[useLabel(sum, false)]), kms.When(times[useLabel(sum, true)])
	}
	for n, c := range i.KMIP.Certificates {
		entry.Certificates[n].LastUsedAt, entry.Certificates[n].LastRefusedAt = last(c.SHA256)
	}
	for _, sum := range i.KMIP.Revoked {
		e := kms.KMIPRevokedEntry{SHA256: hex.EncodeToString(sum[:])}
		e.LastUsedAt, e.LastRefusedAt = last(sum)
		if e.LastRefusedAt != nil && !i.KMIP.Accepts(sum) {
			entry.Revoked = append(entry.Revoked, e)
		}
	}
	return *entry
}

// writeCertificateUses copies this node's uses and refusals to the replicated state.
func writeCertificateUses(ctx context.Context, r *gate.Request) error {
	accounts := map[string]bool{}
	for e := range r.View.CertificateEvents().All {
		i, err := r.View.Identity(e.Account, kms.IdentityKey(kms.TypeUser, e.Client))
		if errors.Is(err, catalog.ErrNotFound) || err == nil && !i.KMIP.Knows(e.SHA256) {
			r.View.CertificateEvents().Forget(e)
		} else {
			accounts[e.Account] = true
		}
	}
	for _, account := range slices.Sorted(maps.Keys(accounts)) {
		uses := localCertificateUses(r.View, account)
		for names := range slices.Chunk(slices.Sorted(maps.Keys(uses)), accessKeyBatch) {
			plan := func() (*gate.Change, error) { return uses.plan(r, account, names) }
			if _, err := r.Commit(ctx, plan); err != nil {
				return err
			}
		}
	}
	return nil
}

func (u certificateUses) plan(r *gate.Request, account string, names []string) (*gate.Change, error) {
	c := &gate.Change{Event: "access_key.usage_noted"} // Audit verifiers of every release know that it has no call.
	for _, name := range names {
		i, err := r.View.Identity(account, kms.IdentityKey(kms.TypeUser, name))
		if err != nil || i.KMIP == nil {
			continue
		}
		if times, news := u.latest(r, &i.Identity); news {
			if err := c.Put(r, r.View.IDs().ClientUsage(account, i.ID), clientUsage(&i.Identity, times)); err != nil {
				return nil, err
			}
		}
	}
	if len(c.Writes) == 0 {
		return nil, nil
	}
	return c, nil
}

// clientUsage returns the body of a usage record, which holds only the certificates that the client still knows.
func clientUsage(i *kms.Identity, times map[string]int64) *kms.Usage {
	usage := &kms.Usage{Schema: 1, Scope: kms.Scope{Account: i.Account}, KeyID: i.ID}
	for _, label := range slices.Sorted(maps.Keys(times)) {
		_, digits, _ := strings.Cut(label, " ")
		if sum, _ := hex.DecodeString(digits); len(sum) == 32 && i.KMIP.Knows([32]byte(sum)) {
			usage.Operations = append(usage.Operations, kms.KeyUse{Operation: label, At: times[label]})
		}
	}
	return usage
}
