package config

import (
	"fmt"
	"reflect"
	"testing"
)

func TestEveryLimitOfTheGateHasASetting(t *testing.T) {
	var set Limits
	for _, field := range reflect.ValueOf(&set).Elem().Fields() {
		field.SetInt(7)
	}
	for field, value := range reflect.ValueOf(set.OfAccounts()).Fields() {
		if fmt.Sprint(value) != "7" && field.Name != "ExemptOldKeys" {
			t.Errorf("OfAccounts passes no setting on to gate.Limits.%s", field.Name)
		}
	}
}

func TestOnlyTheDefaultLimitExemptsOldKeys(t *testing.T) {
	automatic := Default().Limits.OfAccounts().WithDefaults()
	explicit := Limits{MaxKeyBytes: automatic.MaxKeyBytes}.OfAccounts().WithDefaults()
	if !automatic.ExemptOldKeys || explicit.ExemptOldKeys {
		t.Errorf("default: %+v, explicit: %+v", automatic, explicit)
	}
}
