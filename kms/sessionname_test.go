package kms

import (
	"regexp"
	"strings"
	"testing"
)

func TestSessionNamesKeepPeopleApart(t *testing.T) {
	valid := regexp.MustCompile(`^[\w+=,.@-]{2,64}$`)
	long := strings.Repeat("x", 64)
	seen := map[string]bool{}
	for _, person := range []string{"o'b@x", "o_b@x", "ob@x", "auth0|1", "auth0|2", "é", "1", long + "a", long + "b"} {
		name := SessionName(person)
		if seen[name] || !valid.MatchString(name) {
			t.Errorf("%q becomes %q", person, name)
		}
		seen[name] = true
	}
}
