package snapshots

import (
	"cmp"
	"fmt"
	"io"
	"reflect"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/catalog"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// revived says what a restore would bring back: the keys, access keys and other rights that the earlier state (then) has and the present one
// (now) has no more. It returns the first most of them, and how many more there are. It writes all of them to list.
func revived(then, now *catalog.View, most int, list io.Writer) (all []ceremony.Revived, others int) {
	for _, kind := range []fsm.Kind{fsm.KindAccount, fsm.KindKey, fsm.KindPolicy, fsm.KindGrant, fsm.KindIdentity, fsm.KindCredential, fsm.KindManagedPolicy, fsm.KindProvider, fsm.KindSecret} {
		then.State().Ascend(kind, "", func(id fsm.ID, r fsm.Record) bool {
			ref := fsm.Ref{Kind: kind, ID: id}
			if revision, live := now.State().Revision(kind, id); live && revision == r.Revision {
				return true
			}
			was, err := then.Open(ref)
			if err != nil {
				return true // it cannot be used, so it does not come back
			}
			var is any
			if now.Has(ref) {
				is, _ = now.Open(ref)
			}
			if reflect.DeepEqual(was, is) {
				return true // it was sealed anew
			}
			what, name, how := revives(was, is)
			if how != "" {
				fmt.Fprintf(list, "%q %q %q\n", what, name, how)
			}
			switch {
			case how == "":
			case len(all) == most:
				others++
			default:
				all = append(all, ceremony.Revived{What: what, Name: name, How: how})
			}
			return true
		})
	}
	return all, others
}

// revives describes the access regained by reverting a record from is to was, or returns "" if there is none. A missing record is nil.
func revives(was, is any) (what, name, how string) {
	back := func(enabled string) string {
		if is == nil {
			return "exists again"
		}
		return enabled
	}
	switch was := was.(type) {
	case *kms.Key:
		now, _ := is.(*kms.Key)
		switch {
		case now != nil && was.State == kms.StateEnabled && now.State != kms.StateEnabled:
			how = "is enabled again"
		case now != nil && (was.MinDecryption < now.MinDecryption || was.MinEncryption < now.MinEncryption):
			how = "has older versions enabled again"
		case now != nil && was.DefaultPolicy && !now.DefaultPolicy:
			how = "has the default policy again"
		}
		return "key", was.ID, back(how)
	case *kms.Credential:
		now, _ := is.(*kms.Credential)
		if was.Disabled || now != nil && !now.Disabled {
			return "", "", ""
		}
		return "access key", was.AccessKeyID, back("is active again")
	case *kms.Account:
		now, _ := is.(*kms.Account)
		if was.Disabled || now != nil && !now.Disabled {
			return "", "", ""
		}
		return "account", was.ID, back("is enabled again")
	case *kms.Grant:
		return "grant", was.ID, back("")
	case *kms.Identity:
		return cmp.Or(was.Type, "identity"), was.Name, back("has the policies of then")
	case *kms.ManagedPolicy:
		return "policy", was.Name, back("is as it was then")
	case *kms.Provider:
		return "identity provider", was.Name, back("is as it was then")
	case *kms.Secret:
		return "secret", was.Name, back("has the versions of then, and no later ones")
	case *kms.Policy:
		return "policy of key", was.KeyID, back("is as it was then")
	}
	return "", "", ""
}
