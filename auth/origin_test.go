package auth

import "testing"

func TestAppRolesThatAssumeOneRoleAreDifferentCallers(t *testing.T) {
	login := func(secretID, role byte) string {
		links := []Link{{Record: [16]byte{secretID}}, {Record: [16]byte{role}}, {Record: [16]byte{'R'}}}
		return (&Principal{Session: &Session{RoleID: "R", Links: links},
			Origin: &Origin{Issuer: "auth/approle", ID: string(secretID)}}).StableID()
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
			return (&Principal{Session: &Session{RoleID: "R"},
				Origin: &Origin{Issuer: issuer, ID: id}}).StableID()
		}
		if got := login("a") == login("b"); got != same {
			t.Errorf("two logins at %s are the same caller: %t", issuer, got)
		}
	}
}
