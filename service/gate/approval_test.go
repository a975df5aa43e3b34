package gate

import (
	"testing"

	"github.com/lockstep-kms/lockstep/auth"
)

func TestAppRolesThatAssumeOneRoleAreDifferentCallers(t *testing.T) {
	login := func(secretID, role byte) string {
		links := []auth.Link{{Record: [16]byte{secretID}}, {Record: [16]byte{role}}, {Record: [16]byte{'R'}}}
		return callerOf(&auth.Principal{Session: &auth.Session{RoleID: "R", Links: links},
			Origin: &auth.Origin{Issuer: "auth/approle", ID: string(secretID)}})
	}
	if login('1', 'a') == login('2', 'b') {
		t.Error("one AppRole can use the approval of another")
	}
	if login('1', 'a') != login('2', 'a') {
		t.Error("a new secret ID loses the approval")
	}
}

func TestSecretIDsOfARoleAreOneCaller(t *testing.T) {
	for issuer, same := range map[string]bool{"auth/approle": true, "https://issuer.example.com": false} {
		login := func(id string) string {
			return callerOf(&auth.Principal{Session: &auth.Session{RoleID: "R"},
				Origin: &auth.Origin{Issuer: issuer, ID: id}})
		}
		if got := login("a") == login("b"); got != same {
			t.Errorf("two logins at %s are the same caller: %t", issuer, got)
		}
	}
}
