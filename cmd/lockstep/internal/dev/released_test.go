package dev

import (
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/internal/testutil/released"
)

// TestReleased compares the variables of the env file with those that release 1 wrote.
func TestReleased(t *testing.T) {
	var now []string
	d := &cluster{nodes: []*node{{}}, opts: options{nodes: 1, regions: []string{"us-east-1"}}}
	d.secrets.Store(new(secrets))
	for _, variable := range d.environment() {
		now = append(now, "variable "+variable[0])
	}
	released.CheckPromises(t, "dev-environment", now)
}

// TestNodeEnvironment checks that nodes inherit the variables that all of them can share, and none that is specific to
// one node or to a client.
func TestNodeEnvironment(t *testing.T) {
	for _, variable := range []string{"LOCKSTEP_BACKUP_TO", "LOCKSTEP_LOG_LEVEL", "LOCKSTEP_NAME", "LOCKSTEP_API_LISTEN", "LOCKSTEP_ADDR", "AWS_REGION"} {
		t.Setenv(variable, "x")
	}
	var passed []string
	for _, variable := range nodeEnvironment() {
		if strings.HasPrefix(variable, "LOCKSTEP_") || strings.HasPrefix(variable, "AWS_REGION") {
			passed = append(passed, strings.TrimSuffix(variable, "=x"))
		}
	}
	slices.Sort(passed)
	if want := []string{"AWS_REGION", "LOCKSTEP_BACKUP_TO", "LOCKSTEP_LOG_LEVEL"}; !slices.Equal(passed, want) {
		t.Errorf("nodes get %q, want %q", passed, want)
	}
}
