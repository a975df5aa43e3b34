package oidc

import (
	"testing"
)

// A trust policy could not tell which of the two values it tests.
func TestNestedClaimCannotShadowAnother(t *testing.T) {
	c := Claims{Strings: map[string][]string{"org/team": {"guests"}}}
	if c.flatten("org", map[string]any{"team": "admins"}) || c.Strings["org/team"][0] != "guests" {
		t.Errorf("the claim was accepted: %v", c.Strings)
	}
}
