package iam_test

import (
	"strconv"
	"testing"

	"github.com/lockstep-kms/lockstep/auth/oidc/oidctest"
	"github.com/lockstep-kms/lockstep/kms"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestClaimsOfEveryTypeCanBeTested(t *testing.T) {
	w := st.NewWorld(t, st.Options{})
	issuer := oidctest.New(t)
	w.TrustIssuer(t, issuer)
	token := issuer.Token(map[string]any{"email_verified": false, "acr": 2, "azp": "lockstep",
		"aud": "lockstep", "sub": "ann"})
	for condition, want := range map[string]kms.Code{
		`{"Bool":{"ISSUER:email_verified":"false"}}`:        "",
		`{"BoolIfExists":{"ISSUER:email_verified":"true"}}`: kms.CodeAccessDenied,
		`{"NumericGreaterThan":{"ISSUER:acr":"1"}}`:         "",
		`{"StringLike":{"ISSUER:azp":"?*"}}`:                "",
	} {
		role := "r" + strconv.Itoa(len(condition))
		w.NewRole(t, role, st.WebTrust(st.AliceID, issuer.URL(), condition), "")
		_, err := w.Login(w.Node, role, token)
		st.Want(t, condition, err, want)
	}
}
