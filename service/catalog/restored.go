package catalog

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
)

// This file words what a restore does to one record. The first parameter of each function exists. The second, the same
// record in the other state, may be nil. The result is "" if there is nothing to report.

const (
	notInBackup = "is not in the backup"
	existsAgain = "exists again"
	asItWas     = "is as it was in the backup"
)

// lostIfMissing describes the loss of a record whose later changes can be made again.
func lostIfMissing[T any](_, was *T) string {
	if was == nil {
		return notInBackup
	}
	return ""
}

// revivedAs describes every difference of a record that still exists in the same words.
func revivedAs[T any](how string) func(was, now *T) string {
	return func(_, now *T) string { return existsAgainOr(now, how) }
}

func existsAgainOr[T any](now *T, how string) string {
	if now == nil {
		return existsAgain
	}
	return how
}

func describeAccountRevival(was, now *kms.Account) string {
	switch {
	case now == nil:
		return existsAgain
	case now.Stopped() == was.Stopped():
		return ""
	case now.Stopped():
		return "is no longer suspended"
	}
	return "is suspended again"
}

func describeIdentityLoss(is, was *kms.Identity) string {
	if was == nil {
		return notInBackup
	}
	if lost := CertificatesOnlyIn(is, was); lost != nil {
		return "loses the KMIP certificate " + strings.Join(lost, ", ")
	}
	return ""
}

func describeIdentityRevival(was, now *kms.Identity) string {
	if now == nil {
		return existsAgain
	}
	policies := "has the policies from the backup"
	if now.Disabled && !was.Disabled {
		policies = "is no longer suspended, " + policies
	}
	if revoked := CertificatesOnlyIn(was, now); revoked != nil {
		return policies + ", and regains the revoked KMIP certificate " + strings.Join(revoked, ", ")
	}
	if !maps.Equal(was.ClaimTags, now.ClaimTags) {
		return "has the policies and claim tags from the backup"
	}
	return policies
}

func describeSuspensionLoss(is, was *kms.Suspension) string {
	if is.Since == 0 || was != nil && was.Since != 0 {
		return ""
	}
	return notInBackup + ", so that identity can sign in again"
}

func describeCredentialRevival(was, now *kms.Credential) string {
	if was.Disabled || now != nil && !now.Disabled {
		return ""
	}
	return existsAgainOr(now, "is active again")
}

// describeMissingSecretID leaves out those with counted uses, all of which a restore ends.
func describeMissingSecretID(how string) func(one, other *kms.SecretID) string {
	return func(one, other *kms.SecretID) string {
		if one.UsesLeft > 0 || other != nil {
			return ""
		}
		return how
	}
}

func describeAliasRevival(was, now *kms.Alias) string {
	if now != nil && now.KeyID == was.KeyID {
		return ""
	}
	return "points to key " + was.KeyID + " again"
}

func describeSettingRevival(was, now *kms.Setting) string {
	if now != nil && now.Value == was.Value {
		return ""
	}
	return "is " + was.Value + " again"
}

func describeStoreRevival(was, now *kms.KeyStore) string {
	return existsAgainOr(now, "is "+string(was.State)+", with the address and credential from the backup")
}

func describeKeyLoss(is, was *kms.Key) string {
	if was == nil {
		return notInBackup
	}
	var versions, all []string
	for _, m := range is.AllMaterials() {
		if !m.Missing && !was.Holds(m.ID) {
			versions = append(versions, strconv.Itoa(int(m.Version)))
		}
	}
	if len(versions) > 0 {
		all = append(all, describeLostVersions(versions))
	}
	if was.Deletion > 0 && (is.Deletion == 0 || was.Deletion < is.Deletion) {
		all = append(all, "is pending deletion again, due "+kms.Time(was.Deletion).Format("2006-01-02"))
	}
	if was.Deletion > 0 && losesRejection(is.Note, was.Note) {
		all = append(all, lostRejection)
	}
	return strings.Join(all, " and ")
}

const lostRejection = "loses an approver's rejection of its deletion"

func losesRejection(is, was *kms.DeletionNote) bool {
	return is.Rejection() != "" && was.Rejection() == ""
}

func describeSecretLoss(is, was *kms.Secret) string {
	if was == nil {
		return notInBackup
	}
	var versions []string
	for _, v := range is.Versions {
		if old := was.Version(v.Version); !v.Destroyed && (old == nil || old.Destroyed || old.Created != v.Created) {
			versions = append(versions, strconv.Itoa(v.Version))
		}
	}
	if len(versions) == 0 {
		return ""
	}
	return describeLostVersions(versions)
}

func describeObjectLoss(is, was *kms.Object) string {
	if was != nil && !secret.Equal(is.Value, was.Value) { // Its id was imported twice.
		return "has another value in the backup"
	}
	if was != nil && was.Destroyed != 0 && is.Destroyed == 0 {
		return "is destroyed again"
	}
	if was != nil && was.Destroyed != 0 && losesRejection(is.Note, was.Note) {
		return lostRejection
	}
	return lostIfMissing(is, was)
}

func describeObjectRevival(was, now *kms.Object) string {
	switch {
	case now == nil || !secret.Equal(was.Value, now.Value):
		return existsAgain
	case was.Destroyed != 0:
		return ""
	case now.Destroyed != 0:
		return "is no longer destroyed"
	}
	return "has the name, state and attributes from the backup"
}

func describeLostVersions(versions []string) string {
	if len(versions) > 5 {
		return fmt.Sprintf("loses %d versions", len(versions))
	}
	return "loses version " + strings.Join(versions, ", ")
}

// describeKeyRevival describes the access that comes back when a restore replaces the current key (now) with the
// backup's key (was).
func describeKeyRevival(was, now *kms.Key) string {
	if now == nil {
		return existsAgain
	}
	var all []string
	note := func(when bool, how string) {
		if when {
			all = append(all, how)
		}
	}
	leaving := func(k *kms.Key) bool {
		return k.State == kms.StatePendingDeletion || k.State == kms.StatePendingReplicaDeletion
	}
	note(was.State == kms.StateEnabled && now.State != kms.StateEnabled, "is enabled again")
	note(was.State != kms.StateEnabled && !leaving(was) && leaving(now), "is no longer pending deletion")
	note(was.MinDecryption < now.MinDecryption || was.MinEncryption < now.MinEncryption,
		"has older versions enabled again")
	note(was.DefaultPolicy && !now.DefaultPolicy, "has the default policy again")
	// A policy may allow access based on a tag that was removed, or deny it based on a tag that was added.
	note(!maps.Equal(was.Tags, now.Tags), "has the tags from the backup")
	note(slices.ContainsFunc(was.AllMaterials(), func(m kms.Material) bool { return !m.Missing && !now.Holds(m.ID) }),
		"regains key material that the cluster no longer has")
	return strings.Join(all, " and ")
}

// describeSecretRevival describes what comes back when a restore replaces the current secret (now) with the backup's
// secret (was). Versions that the backup lacks are reported by describeSecretLoss instead.
func describeSecretRevival(was, now *kms.Secret) string {
	if now == nil {
		return existsAgain
	}
	var all []string
	if slices.ContainsFunc(was.Versions, func(v kms.SecretVersion) bool {
		later := now.Version(v.Version)
		return !v.Destroyed && (later == nil || later.Destroyed || later.Deleted != 0 && v.Deleted == 0)
	}) {
		all = append(all, "regains versions that were deleted or destroyed")
	}
	if len(was.Versions) > 0 && len(now.Versions) > 0 {
		old, current := was.Versions[len(was.Versions)-1], now.Versions[len(now.Versions)-1]
		if old.Version != current.Version || old.Created != current.Created {
			all = append(all, fmt.Sprintf("has version %d as its current version again", old.Version))
		}
	}
	if was.MaxVersions != now.MaxVersions || was.CASRequired != now.CASRequired ||
		!maps.Equal(was.Metadata, now.Metadata) {
		all = append(all, "has its earlier settings and metadata again")
	}
	return cmp.Or(strings.Join(all, " and "), asItWas)
}
