package service_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/internal/retention"
	"github.com/lockstep-kms/lockstep/kms"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
	"github.com/lockstep-kms/lockstep/service/validate"
)

func TestTuningNeedsTheRightForEveryName(t *testing.T) {
	w, do := st.AliceWorld(t, st.TwoRegions)
	for i, row := range []struct {
		effect, element, resource string
		allowed                   bool
	}{
		{"Deny", "Resource", "*:*:secret/dbs/maria/*", false},
		{"Deny", "Resource", "*:*:secret/dbs/one", false},
		{"Deny", "Resource", "*:*:secret/d?s/one", false},
		{"Deny", "Resource", "*:*:secret/*/maria", false},
		{"Deny", "Resource", "eu-*:*:secret/dbs/one", false},
		{"Deny", "Resource", "*:*:secret/dbs/${aws:username}", false},
		{"Deny", "Resource", "*:*:secret/${aws:username}/*", true},
		{"Deny", "Resource", "*:*:secret/dbs/${aws:PrincipalTag/none}", true},
		{"Deny", "Resource", "ap-*:*:secret/dbs/one", true},
		{"Deny", "Resource", "*:*:secret/dbs2/*", true},
		{"Deny", "Resource", "*:*:secret/dbs", true},
		{"Deny", "NotResource", "*:*:secret/dbs/*", true},
		{"Deny", "NotResource", "*:*:secret/dbs/?", false},
		{"Allow", "Resource", "*:*:secret/dbs/*", true},
		{"Allow", "Resource", "*:*:secret/d*", true},
		{"Allow", "Resource", "*:*:secret/dbs/?", false},
		{"Allow", "Resource", "*:*:secret/dbs/${*}*", false},
		{"Allow", "Resource", "us-*:*:secret/dbs/*", false},
		{"Allow", "NotResource", "*:*:secret/dbs/maria/*", false},
		{"Allow", "NotResource", "*:*:secret/${aws:PrincipalTag/none}", false},
		{"Allow", "NotResource", "*:*:secret/other/*", true},
	} {
		others := map[string]string{"Deny": "*", "Allow": "vault:*"}[row.effect]
		statement := fmt.Sprintf(`{"Effect":%q,"Action":"kv:Destroy*",%q:"arn:aws:kv:%s"}`, row.effect, row.element,
			row.resource)
		user := w.NewUser(t, fmt.Sprint("u", i), st.Policy(st.Statement("Allow", others, "*"), statement))
		for _, keep := range []int{1, 0, 6} {
			do.Must(t, kms.OpUpdateMount, &kms.UpdateMountRequest{Path: "dbs", MaxVersions: new(5)})
			want := kms.CodeAccessDenied
			if row.allowed || keep > 5 {
				want = ""
			}
			_, err := w.Do(user, kms.OpUpdateMount, &kms.UpdateMountRequest{Path: "dbs", MaxVersions: &keep})
			st.Want(t, fmt.Sprint(statement, keep), err, want)
		}
	}
}

func TestWritesDestroyWhatWasAnnounced(t *testing.T) {
	if validate.Named("SecretVersions").Max != retention.MaxVersions {
		t.Error("requests have another limit of versions than secrets")
	}
	_, do := st.AliceWorld(t, st.Options{})
	for i, row := range []struct{ own, mount, doomed int }{{1, 0, 5}, {0, 0, 0}, {0, 2, 4}, {4, 2, 2}, {1, 6, 0}} {
		path := fmt.Sprint("m", i)
		name := path + "/a"
		do.Must(t, kms.OpUpdateMount, &kms.UpdateMountRequest{Path: path, MaxVersions: new(10)})
		do.Must(t, kms.OpCreateMount, &kms.CreateMountRequest{Path: path + "/inner", Type: kms.MountKV})
		do.Must(t, kms.OpUpdateSecret, &kms.UpdateSecretRequest{Name: name, MaxVersions: &row.own})
		for n := range 5 {
			do.Must(t, kms.OpPutSecret, st.PutSecretRequest(name, "", n))
			do.Must(t, kms.OpPutSecret, st.PutSecretRequest(path+"/inner/a", "", n))
		}
		tuned := do.Must(t, kms.OpUpdateMount, &kms.UpdateMountRequest{Path: path, MaxVersions: &row.mount})
		described := do.Must(t, kms.OpDescribeSecret, &kms.SecretRequest{Name: name}).(*kms.SecretAnswer)
		destroyed := do.Must(t, kms.OpPutSecret, st.PutSecretRequest(name, "", 6)).(*kms.PutSecretAnswer).Destroyed
		if tuned.(*kms.MountAnswer).VersionsAtRisk != row.doomed || len(destroyed) != row.doomed ||
			!slices.Equal(described.NextWriteDestroys, destroyed) {
			t.Errorf("%+v: tuned %+v, described %v, destroyed %v", row, tuned, described.NextWriteDestroys, destroyed)
		}
	}
}

func TestOnlyMissingVersionsAreRefused(t *testing.T) {
	w, do := st.AliceWorld(t, st.Options{})
	do.Must(t, kms.OpPutSecret, st.PutSecretRequest("kv/a", "", 1))
	w.WantRefused(t, "a mistyped version", do, kms.OpDestroySecretVersions,
		&kms.SecretVersionsRequest{Name: "kv/a", Versions: []int{98, 99}}, kms.CodeNotFound)
}

// The commands and Vault's door advise to raise the secret's own limit.
func TestAdviceKeepsVersionsAtRisk(t *testing.T) {
	w, do := st.AliceWorld(t, st.Options{})
	do.Must(t, kms.OpPutSecret, st.PutSecretRequest("kv/a", "", 1))
	tuning := &kms.UpdateMountRequest{Path: "kv", MaxVersions: new(1)}
	named := do.Must(t, kms.OpUpdateMount, tuning).(*kms.MountAnswer).SecretsAtRisk
	if len(named) != 1 || !strings.HasSuffix(named[0], ":secret/kv/a") {
		t.Errorf("at risk: %v", named)
	}
	partly := w.NewUser(t, "partly", st.Policy(`{"Effect":"Allow","Action":"*","Resource":"*"}`,
		`{"Effect":"Deny","Action":"kv:ListSecrets","Resource":"arn:aws:kv:*:*:secret/kv/hr/*"}`))
	if a := w.Must(t, partly, kms.OpUpdateMount, tuning).(*kms.MountAnswer); a.SecretsAtRisk != nil {
		t.Errorf("got %v, want no names for a caller who may not list all", a.SecretsAtRisk)
	}
	tuner := w.NewUser(t, "tuner", st.Permit("vault:*", "*"))
	if a := w.Must(t, tuner, kms.OpUpdateMount, tuning).(*kms.MountAnswer); a.SecretsAtRisk != nil {
		t.Errorf("a caller who may not list learns of %v", a.SecretsAtRisk)
	}
	do.Must(t, kms.OpUpdateSecret, &kms.UpdateSecretRequest{Name: "kv/a", MaxVersions: new(250)})
	do.Must(t, kms.OpPutSecret, st.PutSecretRequest("kv/a", "", 2))
	do.WantSecret(t, "kv/a", 1, 1)
}
