package main

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
)

// These incidents break an application, although most or all of its calls succeed.

func TestDoctorNamesChangesBehindStatus200(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		change []string
		says   string
	}{
		"lost field":     {[]string{"secret put kv/db other=c"}, "PutSecret secret/kv/db by user/ada"},
		"moved alias":    {[]string{"alias update app other"}, "UpdateAlias alias/app from key/"},
		"replaced alias": {[]string{"alias delete app", "alias create app other"}, "CreateAlias alias/app by user/ada"},
		"rolled back":    {[]string{"secret rollback kv/db --version 1"}, "PutSecret secret/kv/db by user/ada"},
		"rotated key":    {[]string{"key rotate app"}, "RotateKeyOnDemand alias/app by user/ada"},
		"recreated secret": {[]string{"secret destroy-all kv/db --yes", "secret put kv/db a=c"},
			"DestroySecret secret/kv/db by user/ada"},
		"undeleted version": {[]string{"secret delete kv/db", "secret undelete kv/db"},
			"UndeleteSecretVersions secret/kv/db by user/ada"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newShop(t, st.Options{})
			s.admin.does(tt.change...)
			s.admin.does("secret put kv/unrelated a=b", "key create --alias unrelated")
			s.app.does("secret get kv/db", "encrypt app")
			s.admin.learns("orders", tt.says, "!unrelated", "!CA file", "!not checked")
		})
	}
}

func TestDoctorFindsASecretThatWasReadAtTheStart(t *testing.T) {
	s := newShop(t, st.Options{})
	s.admin.does("secret put kv/db other=c")
	s.app.does("secret get kv/db")
	for range 210 {
		s.app.does("encrypt app")
	}
	s.admin.learns("orders", "PutSecret secret/kv/db by user/ada")
}

func TestDoctorListsAForgottenHost(t *testing.T) {
	t.Parallel()
	for _, end := range []string{"deactivate", "delete"} {
		t.Run(end, func(t *testing.T) {
			s := newShop(t, st.Options{})
			var next kms.AccessKeyAnswer
			if err := json.Unmarshal([]byte(s.root.does("access-key create orders -o json")), &next); err != nil {
				t.Fatal(err)
			}
			updated := s.app.with("LOCKSTEP_ACCESS_KEY_ID", next.AccessKey.AccessKeyID).
				with("LOCKSTEP_SECRET_ACCESS_KEY", string(next.SecretAccessKey))
			old := s.app.env["LOCKSTEP_ACCESS_KEY_ID"]
			s.admin.does("access-key " + end + " orders " + old)
			updated.does(decryptRow)
			if said := s.admin.failingCallers(); said != "" {
				t.Errorf("doctor says %q of a clean rotation", said)
			}

			s.app.keepsFailing(decryptRow)
			updated.does(decryptRow)
			said := s.admin.failingCallers()
			if !strings.HasPrefix(said, "user/orders: ") || !strings.Contains(said, "from 127.0.0.1") ||
				!strings.Contains(said, old) || strings.Contains(said, "unverified") != (end == "delete") {
				t.Errorf("doctor says %q, want the caller with its address and access key", said)
			}
		})
	}
}

func TestDoctorSaysThatSeveralAccountsHaveAName(t *testing.T) {
	s := newShop(t, st.Options{})
	s.admin.learns("orders", "!Several accounts")

	var made kms.CreateAccountAnswer
	if err := json.Unmarshal([]byte(s.root.does("account create --name tenant -o json")), &made); err != nil {
		t.Fatal(err)
	}
	s.root.with("LOCKSTEP_ACCESS_KEY_ID", made.AccessKeyID).
		with("LOCKSTEP_SECRET_ACCESS_KEY", string(made.SecretAccessKey)).hires("orders").does("whoami")
	s.admin.learns("orders", "Several accounts", made.Account.AccountID+":user/orders")
}

func TestDoctorNamesAChangeAfterTheLastCall(t *testing.T) {
	s := newShop(t, st.Options{})
	s.app.does(decryptRow)
	s.admin.does("secret put kv/db other=c")
	s.admin.learns("orders", "PutSecret secret/kv/db by user/ada\n")
}
