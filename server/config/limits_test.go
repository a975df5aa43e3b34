package config

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/internal/limits"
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

func TestDefaultSizesFollowTheBodyLimit(t *testing.T) {
	for body, want := range map[int64][2]int{16 << 10: {8 << 10, 32 << 10}, 200_000: {100_000, 100_000},
		Default().Limits.MaxBodyBytes: {512 << 10, 512 << 10}, 8 << 20: {512 << 10, 512 << 10}} {
		l := Default().Limits
		l.MaxBodyBytes = body
		if got := [2]int{l.DefaultPayload(), l.OfAccounts().MaxSecretValue}; got != want {
			t.Errorf("bodies of %d bytes allow plaintexts and secrets of %d, want %d", body, got, want)
		}
	}
}

func TestFormerDefaultsKeepTheirMeaningAsSettings(t *testing.T) {
	l := Default().Limits
	if got := l.OfAccounts().WithDefaults(); got.MaxKeys != 100_000 || got.Max(limits.SecretValues) != 1_000_000 {
		t.Errorf("default: %+v", got)
	}
	l.MaxKeysPerAccount = 100_000
	l.MaxSecretValueBytes = 32 << 10
	if got := l.OfAccounts(); got.Max(limits.SecretValues) != 100_000 || got.MaxSecretValue != 32<<10 {
		t.Errorf("explicit: %+v", got)
	}
}

func TestLargeCiphertextsMustFitIntoARequest(t *testing.T) {
	for size, refused := range map[int]bool{0: false, 64 << 10: false, 64<<10 + 1: true} {
		cfg := Default()
		cfg.Limits.MaxBodyBytes = 16 << 10
		cfg.Limits.MaxPlaintextBytes = size
		if err := cfg.Validate(); strings.Contains(err.Error(), "limits:") != refused {
			t.Errorf("%d bytes: %v", size, err)
		}
	}
}
