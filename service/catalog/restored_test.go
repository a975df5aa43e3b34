package catalog

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
)

// Each row reverts one record from its present body to that of the backup.
func TestWhatARestoreSaysOfOneRecord(t *testing.T) {
	type version = kms.SecretVersion
	secret := func(all ...version) *kms.Secret { return &kms.Secret{Versions: all} }
	key := func(all ...kms.Material) *kms.Key { return &kms.Key{Materials: all} }
	one := version{Version: 1}
	destroyed := version{Version: 1, Destroyed: true}
	held := kms.Material{Version: 1, ID: "a"}
	missing := kms.Material{Version: 1, ID: "a", Missing: true}
	for name, c := range map[string]struct {
		now, then     any
		lost, revived string
	}{
		"a version with the same number": {secret(version{Version: 1, Created: 5}), secret(one),
			"loses version 1", "has version 1 as its current"},
		"a later version": {secret(one, version{Version: 2}), secret(one),
			"loses version 2", "has version 1 as its current"},
		"the first version":         {secret(one), secret(), "loses version 1", "is as it was"},
		"a version that was merged": {secret(one), secret(destroyed), "loses version 1", "is as it was"},
		"destroyed in both":         {secret(destroyed), secret(destroyed), "", "is as it was"},
		"destroyed since":           {secret(destroyed), secret(one), "", "regains versions"},
		"dropped since":             {secret(), secret(one), "", "regains versions"},
		"imported since":            {key(held), key(missing), "loses version 1", ""},
		"missing in both":           {key(missing), key(missing), "", ""},
		"material deleted since":    {key(missing), key(held), "", "regains key material"},
		"a cancelled deletion":      {&kms.Key{}, &kms.Key{Deletion: 5}, "is pending deletion again", ""},
		"a postponed deletion":      {&kms.Key{Deletion: 6}, &kms.Key{Deletion: 5}, "is pending deletion again", ""},
		"the same deletion":         {&kms.Key{Deletion: 5}, &kms.Key{Deletion: 5}, "", ""},
		"the same target":           {&kms.Alias{KeyID: "a"}, &kms.Alias{KeyID: "a"}, "", ""},
		"another target":            {&kms.Alias{KeyID: "b"}, &kms.Alias{KeyID: "a"}, "", "points to key a again"},
		"a deleted alias":           {nil, &kms.Alias{KeyID: "a"}, "", "points to key a again"},
		"the same value":            {&kms.Setting{Value: "1s"}, &kms.Setting{Value: "1s"}, "", ""},
		"another value":             {&kms.Setting{Value: "2s"}, &kms.Setting{Value: "1s"}, "", "is 1s again"},
		"no setting":                {nil, &kms.Setting{Value: "1s"}, "", "is 1s again"},
		"an active access key":      {&kms.Credential{}, &kms.Credential{}, "", ""},
		"a deactivated access key":  {&kms.Credential{Disabled: true}, &kms.Credential{}, "", "is active again"},
		"a deleted access key":      {nil, &kms.Credential{}, "", "exists again"},
		"inactive in the backup":    {nil, &kms.Credential{Disabled: true}, "", ""},
		"an enabled account":        {&kms.Account{}, &kms.Account{}, "", ""},
		"a suspended account":       {&kms.Account{Suspended: true}, &kms.Account{}, "", "is no longer suspended"},
		"a resumed account":         {&kms.Account{}, &kms.Account{Suspended: true}, "", "is suspended again"},
		"a disabled account":        {&kms.Account{Disabled: true}, &kms.Account{}, "", "is no longer suspended"},
		"a lost account":            {nil, &kms.Account{}, "", "exists again"},
		"disabled in the backup":    {&kms.Account{}, &kms.Account{Disabled: true}, "", "is suspended again"},
		"suspended in either form":  {&kms.Account{Disabled: true}, &kms.Account{Suspended: true}, "", ""},
	} {
		says := func(got, want string) {
			if !strings.HasPrefix(got, want) || want == "" && got != "" {
				t.Errorf("%s: the restore says %q, want %q", name, got, want)
			}
		}
		if c.now != nil {
			says(kindOfBody(c.now).Lost(c.now, c.then).How, c.lost)
		}
		revived := describeRevival(c.then, c.now)
		says(revived, c.revived)
	}
}

func TestARestoreNamesVersionsThatComeBack(t *testing.T) {
	for _, limited := range []*kms.Key{{MinDecryption: 2}, {MinEncryption: 2}} {
		lowered := describeRevival(&kms.Key{}, limited)
		raised := describeRevival(limited, &kms.Key{})
		if lowered == "" || raised != "" {
			t.Errorf("lowered: %q, raised: %q", lowered, raised)
		}
	}
}

func TestARestoreNamesTheSettingsOfASecret(t *testing.T) {
	metadata := map[string]string{"team": "blue"}
	for _, changed := range []*kms.Secret{{MaxVersions: 2}, {CASRequired: true}, {Metadata: metadata}} {
		if how := describeRevival(&kms.Secret{}, changed); how != "has its earlier settings and metadata again" {
			t.Errorf("%+v: %q", changed, how)
		}
	}
}

func kindOfBody(body any) *Kind {
	has := func(k *Kind) bool { return reflect.TypeOf(k.newBody()) == reflect.TypeOf(body) }
	return kinds[slices.IndexFunc(kinds, has)]
}

func describeRevival(was, now any) string { return kindOfBody(was).Revived(was, now).How }
