package backup

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/service/catalog"
)

// lostKinds lists the kinds of records whose loss a restore reports. Irreplaceable kinds come first.
var lostKinds = []fsm.Kind{
	fsm.KindKey, fsm.KindSecret, fsm.KindAccount, fsm.KindIdentity, fsm.KindCredential, fsm.KindManagedPolicy,
	fsm.KindProvider, fsm.KindAlias, fsm.KindGrant, fsm.KindMount, fsm.KindAuthMount, fsm.KindKeyStore,
}

// findLost reports to the callback everything that a restore would lose. It compares the current state (now) with the
// earlier state (then).
func findLost(then, now *catalog.View, found func(ceremony.Difference)) {
	for _, kind := range lostKinds {
		eachChanged(now, then, kind, func(is, was any) {
			if d := describeLoss(is, was); d.How != "" {
				d.How += aliasNote(is, then, now)
				found(d)
			}
		})
	}
}

// describeLoss describes the data that is lost when a restore reverts a record. It takes the current record (is) and
// the backup's record (was), which is nil if the backup has none.
func describeLoss(is, was any) ceremony.Difference {
	var d ceremony.Difference
	switch is := is.(type) {
	case *kms.Key:
		d.What, d.Name = "key", is.ID
		if was != nil {
			d.How = describeKeyLoss(is, was.(*kms.Key))
		}
	case *kms.Secret:
		d.What, d.Name = "secret", is.Name
		if was != nil {
			d.How = describeSecretLoss(is, was.(*kms.Secret))
		}
	case *kms.Account:
		d.What, d.Name = "account", is.ID
	case *kms.Identity:
		d.What, d.Name = cmp.Or(is.Type, "identity"), cmp.Or(is.Name, is.Account)
	case *kms.Credential:
		d.What, d.Name = "access key", is.AccessKeyID
	case *kms.ManagedPolicy:
		d.What, d.Name = "policy", is.Name
	case *kms.Provider:
		d.What, d.Name = "identity provider", is.Name
	case *kms.AuthMount:
		d.What, d.Name = "auth mount", is.Path
	case *kms.Alias:
		d.What, d.Name = "alias", is.Name
	case *kms.Mount:
		d.What, d.Name = "mount", is.Path
	case *kms.KeyStore:
		d.What, d.Name = "key store", is.ID
	case *kms.Grant:
		d.What, d.Name = "grant", is.ID
	}
	if was == nil {
		d.How = "is not in the backup"
	}
	return d
}

func describeKeyLoss(is, was *kms.Key) string {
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
	return strings.Join(all, " and ")
}

func describeSecretLoss(is, was *kms.Secret) string {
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

func describeLostVersions(versions []string) string {
	if len(versions) > 5 {
		return fmt.Sprintf("loses %d versions", len(versions))
	}
	return "loses version " + strings.Join(versions, ", ")
}
