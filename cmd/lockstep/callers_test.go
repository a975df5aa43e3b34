package main

import (
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/auth/limit"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/statuscmd"
	"github.com/lockstep-kms/lockstep/kms"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
)

const denyDecrypt = `{"Version":"2012-10-17","Statement":[{"Sid":"Freeze","Effect":"Deny","Action":"kms:Decrypt",
	"Resource":"*"}]}`

// shop is a cluster with an administrator, and an application that has decrypted a row and read a secret.
type shop struct {
	root, admin, app person
}

func newShop(t *testing.T, o st.Options) shop {
	root := newRootWith(t, o)
	s := shop{root: root, admin: root.hires("ada --policy LockstepAdministrator")}
	s.app = root.hiresFor("orders", `"Action":["kms:Encrypt","kms:Decrypt","kv:*"]`)
	root.does("key create --alias app", "key create --alias other", "group create apps", "group add-user apps orders",
		"secret put kv/db a=b")
	s.app = s.app.piping(s.app.does("encrypt app --context table=orders"))
	s.app.does(decryptRow, "secret get kv/db")
	return s
}

const decryptRow = "decrypt --key app --context table=orders"

func (p person) keepsFailing(line string) {
	p.t.Helper()
	for range 6 {
		p.gets(1, line, "")
	}
}

func (p person) failedRequest(line string) (id string) {
	_, _, problem := lockstep(p.t, p.env, p.input, strings.Fields(line)...)
	return regexp.MustCompile(`request (\S{36})`).FindStringSubmatch(problem)[1]
}

func (p person) with(name, value string) person {
	p.env = maps.Clone(p.env)
	p.env[name] = value
	return p
}

// failingCallers returns what doctor says about them.
func (p person) failingCallers() (said string) {
	p.t.Helper()
	_, out, _ := lockstep(p.t, p.env, "", "doctor", "-o", "json")
	var d statuscmd.Diagnosis
	if err := json.Unmarshal([]byte(out), &d); err != nil {
		p.t.Fatal(err)
	}
	for _, f := range d.Reminders {
		if f.Check == "caller_fails" {
			said += f.Text + ": " + f.Advice + "\n"
		}
	}
	for _, text := range d.Hidden {
		if strings.Contains(text, "failing callers") {
			said += text + "\n"
		}
	}
	return said
}

// learns checks the explanation of a caller. It must lack the texts that begin with "!".
func (p person) learns(caller string, texts ...string) {
	p.t.Helper()
	out := p.does("doctor --caller " + caller)
	for _, text := range texts {
		if text, absent := strings.CutPrefix(text, "!"); strings.Contains(out, text) == absent {
			p.t.Errorf("%q: present is %v:\n%s", text, absent, out)
		}
	}
}

func TestDoctorExplainsIncidents(t *testing.T) {
	t.Parallel()
	const nothing = "Nothing that concerns this caller changed"
	for name, tt := range map[string]struct {
		change  []string // $KEY is the application's access key
		failing string
		listed  string
		says    []string
	}{
		"moved alias": {[]string{"alias update app other"}, decryptRow, "Decrypt on alias/app fails with incorrect_key",
			[]string{"The key of alias/app was key/", "UpdateAlias alias/app from key/", "by user/ada"}},
		"deleted alias": {[]string{"alias delete app"}, decryptRow, "not_found",
			[]string{"DeleteAlias alias/app by user/ada"}},
		"Deny on a group": {[]string{"group policy put apps freeze"}, decryptRow, "access_denied",
			[]string{"is now denied by the statement Freeze", "PutGroupPolicy group/apps (freeze) by user/ada"}},
		"deleted policy": {[]string{"user policy delete orders only"}, decryptRow, "access_denied",
			[]string{"is now denied", "DeleteUserPolicy user/orders (only) by user/ada"}},
		"deactivated access key": {[]string{"access-key deactivate orders $KEY"}, decryptRow,
			"inactive access key", []string{"!unverified", "UpdateAccessKey user/orders", "Inactive) by user/ada"}},
		"retired version": {[]string{"key rotate app", "key rotation retire app --before 2 --yes"}, decryptRow,
			"key_disabled",
			[]string{"version 1 of the key, which is retired", "versions below 2) by user/ada", "!--before"}},
		"disabled key": {[]string{"key disable app"}, decryptRow, "key_disabled",
			[]string{"DisableKey alias/app by user/ada", "!key enable"}},
		"deleted secret": {[]string{"secret delete kv/db"}, "secret get kv/db", "GetSecret on secret/kv/db",
			[]string{"DeleteSecretVersions secret/kv/db by user/ada", "!undelete"}},
		"changed context": {nil, "decrypt --key app --context entity=orders", "invalid_ciphertext",
			[]string{"no longer has these keys: table", "has new keys: entity", nothing}},
		"wrong region": {nil, decryptRow + " --region eu-west-1", "not_found",
			[]string{"The region was us-east-1, and is now eu-west-1", nothing}},
		"mistyped alias": {nil, "decrypt --key ap --context table=orders", "not_found",
			[]string{"The resource was alias/app, and is now alias/ap", nothing}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newShop(t, st.TwoRegions)
			s.root.does("group create others", "key disable other", "key enable other")
			s.app.does(decryptRow, "secret get kv/db")
			s.root.piping(denyDecrypt).does("group policy put others unrelated", "secret put kv/unrelated a=b")
			for _, line := range tt.change {
				s.admin.piping(denyDecrypt).does(strings.ReplaceAll(line, "$KEY", s.app.env["LOCKSTEP_ACCESS_KEY_ID"]))
			}
			s.app.keepsFailing(tt.failing)

			said := s.admin.failingCallers()
			if strings.Count(said, "\n") != 1 || !strings.HasPrefix(said, "user/orders: ") ||
				!strings.Contains(said, tt.listed) || !strings.Contains(said, "doctor --caller user/orders'") {
				t.Errorf("doctor says %q, want one caller with %q", said, tt.listed)
			}
			s.admin.learns("orders", append(tt.says, "LAST SUCCESS", "from 127.0.0.1", "!unrelated", "!not checked",
				"!by root")...)
		})
	}
}

func TestDoctorListsNobodyForNormalWork(t *testing.T) {
	s := newShop(t, st.Options{})
	s.app.does("secret put kv/lock a=b", "secret get kv/lock")
	s.app.keepsFailing("secret put kv/lock a=c --cas 7")
	s.app.keepsFailing("secret get kv/optional")
	s.app.does("secret delete kv/lock")
	s.app.keepsFailing("secret get kv/lock")
	s.app.keepsFailing("key describe app") // This has never worked.

	s.app.keepsFailing("decrypt --key app") // This has recovered.
	s.app.does(decryptRow)
	for range 5 {
		s.app.gets(1, "decrypt --key app", "invalid_ciphertext")
	}

	leaver := s.root.hiresFor("leaver", `"Action":"kms:Encrypt"`)
	leaver.does("encrypt app")
	leaver.keepsFailing("encrypt missing")
	s.root.does("access suspend leaver --yes")
	leaver.keepsFailing("encrypt app")

	s.admin.does("user create ann", "user describe ann")
	s.admin.keepsFailing("user describe bob") // Commands look names up in this way.

	if said := s.admin.failingCallers(); said != "" {
		t.Errorf("doctor says %q", said)
	}
	s.admin.learns("leaver", "SuspendAccess user/leaver by root")
}

func TestDoctorExplainsACallerWithOnlyRoutineErrors(t *testing.T) {
	s := newShop(t, st.Options{})
	s.app.does("secret put kv/lock a=b")
	s.app.keepsFailing("secret put kv/lock a=c --cas 7")
	s.admin.learns("orders", "PutSecret on secret/kv/lock fails", "!No recorded call keeps failing")

	s.app.does("secret put kv/lock a=c --cas 1")
	s.admin.learns("orders", "No recorded call keeps failing", "!PutSecret on")
}

func TestDoctorListsIntermittentFailures(t *testing.T) {
	s := newShop(t, st.Options{})
	s.admin.does("key rotate app")
	fresh := s.app.piping(s.app.piping("row").does("encrypt app --context table=orders"))
	s.admin.does("key rotation retire app --before 2 --yes")
	for range 12 {
		fresh.does(decryptRow)
		s.app.gets(1, decryptRow, "retired")
	}
	fresh.does(decryptRow)

	if said := s.admin.failingCallers(); !strings.Contains(said, "key_disabled intermittently") {
		t.Errorf("doctor says %q", said)
	}
	s.admin.learns("orders", "retired the versions below 2) by user/ada")
}

func TestDoctorExplainsARateLimit(t *testing.T) {
	var clock atomic.Int64
	frozen := func() time.Time { return time.Unix(clock.Load(), 0) }
	s := newShop(t, st.Options{Quota: limit.NewQuota(limit.QuotaConfig{PerSecond: 100, Now: frozen})})
	app, err := client.New(client.Config{Addrs: []string{s.app.env["LOCKSTEP_ADDR"]}, Attempts: 1,
		AccessKeyID: s.app.env["LOCKSTEP_ACCESS_KEY_ID"], SecretAccessKey: s.app.env["LOCKSTEP_SECRET_ACCESS_KEY"]})
	if err != nil {
		t.Fatal(err)
	}
	for range 160 {
		_, _ = app.GetSecret(t.Context(), &kms.GetSecretRequest{Name: "kv/db"}) // The last 60 are throttled.
	}
	clock.Add(1)
	s.app.does("secret get kv/db")

	if said := s.admin.failingCallers(); !strings.Contains(said, "throttled intermittently") {
		t.Errorf("doctor says %q", said)
	}
	s.admin.learns("orders", "limits.requests_per_second")
}

func TestDoctorGroupsSessionsAndTakesARequestID(t *testing.T) {
	s := newShop(t, st.Options{})
	s.root.createsRole("worker")
	s.root.does("key allow app --role worker")
	s.admin.inSession("worker").piping("row").does("encrypt app")
	s.admin.does("key disable app")
	for i := range 6 {
		s.admin.inSession(fmt.Sprint("worker --session-name pod-", i)).piping("row").gets(1, "encrypt app", "")
	}
	if said := s.admin.failingCallers(); strings.Count(said, "\n") != 1 || !strings.HasPrefix(said, "role/worker: ") {
		t.Errorf("doctor says %q", said)
	}

	id := s.app.failedRequest(decryptRow)
	s.admin.does("key enable app")
	s.app.does(decryptRow)
	s.admin.learns(id, "user/orders", "Decrypt failed with key_disabled", "DisableKey alias/app by user/ada\n",
		"EnableKey alias/app by user/ada (later)")
	s.admin.learns("orders", "No recorded call keeps failing", "request "+id)
	s.admin.gets(1, "doctor --caller 00000000-0000-4000-8000-000000000001", "No record has this request ID")
	s.admin.gets(1, "doctor --caller nobody", "No user, role or caller nobody")
	s.admin.gets(2, "doctor --caller orders --production", "excludes")
}

func TestDoctorNamesWhatThePersonMayNotRead(t *testing.T) {
	s := newShop(t, st.Options{})
	operator := s.root.hires("olga --policy LockstepOperator")
	s.admin.piping(denyDecrypt).does("group policy put apps freeze")
	s.app.keepsFailing(decryptRow)

	operator.learns("orders", "PutGroupPolicy group/apps", "You lack iam:SimulatePrincipalPolicy", "LockstepAuditor",
		"!Freeze")
	s.root.hires("audrey --policy LockstepAuditor").learns("orders", "Freeze", "!not checked")
	s.app.gets(1, "doctor --caller orders", "access_denied")

	reader := s.root.hiresFor("reader", `"Action":"cloudtrail:LookupEvents"`)
	if said := reader.failingCallers(); !strings.Contains(said, "user/orders") || !strings.Contains(said, "ReadAudit") {
		t.Errorf("doctor says %q", said)
	}
}

func TestDoctorExplainsADeletedAccessKey(t *testing.T) {
	s := newShop(t, st.Options{})
	var second kms.AccessKeyAnswer
	if err := json.Unmarshal([]byte(s.root.does("access-key create orders -o json")), &second); err != nil {
		t.Fatal(err)
	}
	s.app.gets(1, "secret get kv/optional", "not_found")
	s.admin.does("access-key delete orders " + s.app.env["LOCKSTEP_ACCESS_KEY_ID"])
	s.app.keepsFailing(decryptRow)
	says := []string{"The last call arrived at", "without a known identity failed with unauthenticated",
		"DeleteAccessKey user/orders", "by user/ada"}
	s.admin.learns("orders", says...)

	s.app.with("LOCKSTEP_ACCESS_KEY_ID", second.AccessKey.AccessKeyID).
		with("LOCKSTEP_SECRET_ACCESS_KEY", string(second.SecretAccessKey)).does(decryptRow)
	s.admin.learns("orders", says...)
}

func TestClaimsAreNotUse(t *testing.T) {
	s := newShop(t, st.Options{})
	s.app.with("LOCKSTEP_SECRET_ACCESS_KEY", strings.Repeat("x", 40)).keepsFailing(decryptRow)

	s.admin.gets(0, "audit search --principal orders --failed", "unverified:arn:aws:iam::"+st.Operator+":user/orders")
	if out := s.admin.does("audit search --principal orders --failed=false"); strings.Contains(out, "unverified") {
		t.Error(out)
	}
	s.admin.learns("orders", "unverified", "The secret access key is wrong")
	s.admin.learns(s.app.env["LOCKSTEP_ACCESS_KEY_ID"], "unverified", "The secret access key is wrong")

	s.app.does("secret get kv/db")
	if said := s.admin.failingCallers(); said != "" {
		t.Errorf("after a success, doctor says %q", said)
	}
	s.admin.learns("orders", "!CAUSE")
}

func TestDoctorListsAnOutageAcrossManyResources(t *testing.T) {
	s := newShop(t, st.Options{})
	s.admin.does("user policy delete orders only")
	for i := range 6 {
		s.app.gets(1, fmt.Sprint("secret get kv/tenant-", i), "access_denied")
	}
	if said := s.admin.failingCallers(); !strings.Contains(said, "user/orders: GetSecret fails with access_denied") {
		t.Errorf("doctor says %q", said)
	}
}

func TestOneSuspendedPersonDoesNotHideARole(t *testing.T) {
	s := newShop(t, st.Options{})
	s.root.createsRole("worker")
	s.root.does("key allow app --role worker")
	pod := s.admin.inSession("worker").piping("row")
	bob := s.root.hires("bob --policy LockstepAdministrator").inSession("worker").piping("row")
	pod.does("encrypt app")
	s.root.does("key disable app", "access suspend bob --yes")
	pod.keepsFailing("encrypt app")
	bob.gets(1, "encrypt app", "unauthenticated")

	if said := s.admin.failingCallers(); !strings.Contains(said, "role/worker: Encrypt") {
		t.Errorf("doctor says %q", said)
	}
}

func TestDoctorFindsChangesThatNoLongerApply(t *testing.T) {
	s := newShop(t, st.Options{})
	for i := range 6 {
		s.admin.does(fmt.Sprint("key tags add app n=", i))
	}
	s.admin.piping(denyDecrypt).does("group policy put apps freeze")
	id := s.app.failedRequest(decryptRow)
	s.root.does("group remove-user apps orders")
	s.admin.learns(id, "PutGroupPolicy group/apps (freeze) by user/ada",
		"RemoveUserFromGroup group/apps by root (later)",
		"allow it now", "!more")
}

func TestDoctorFindsAnAliasThatOnlyAPolicyNames(t *testing.T) {
	s := newShop(t, st.Options{})
	app := s.root.hiresFor("billing",
		`"Action":"kms:Encrypt","Condition":{"ForAnyValue:StringEquals":{"kms:ResourceAliases":"alias/billing"}}`)
	s.root.does("alias create billing app")
	app.does("encrypt app")
	s.admin.does("alias update billing other")
	app.keepsFailing("encrypt app")
	s.admin.learns("billing", "UpdateAlias alias/billing from key/")

	s.admin.does("alias delete billing")
	s.admin.keepsFailing("alias delete billing")
	s.admin.learns("ada", "DeleteAlias")
}
