package keys

import (
	"strconv"
	"time"

	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/validate"
)

// The Vault door rotates keys under Vault's rules, which are wider than AWS's. The permissions are the same.
type (
	// TransitRotateRequest is the Vault door's request for RotateKeyOnDemand.
	TransitRotateRequest struct {
		KeyID string `is:"required,Key"`
	}

	// TransitScheduleRequest is the Vault door's request for EnableKeyRotation and DisableKeyRotation.
	TransitScheduleRequest struct {
		KeyID  string        `is:"required,Key"`
		Period time.Duration // 0 for DisableKeyRotation
	}
)

// MinTransitPeriod is the shortest period of automatic rotation that Vault allows.
const MinTransitPeriod = time.Hour

func transitRotationHandlers(all map[*kms.Operation]*gate.Handler) {
	all[kms.OpRotateKeyOnDemand].AddAlternate(gate.Write(nil, rotateTransit, replayKey, gate.Awaited))
	all[kms.OpEnableKeyRotation].AddAlternate(gate.Write(checkSchedule, scheduleTransit, replayKey,
		gate.RequestConditions(scheduleConditions)))
	all[kms.OpDisableKeyRotation].AddAlternate(gate.Write(nil, scheduleTransit, replayKey))
}

// checkTransitRotatable is like checkRotatable, but also accepts the other keys that Vault's API can use.
func checkTransitRotatable(r *gate.Request, k *catalog.Key, onDemand bool) error {
	switch {
	case k.Spec == kms.SymmetricDefault:
		return checkRotatable(k, onDemand)
	case k.Usage != kms.SignVerify && k.Usage != kms.EncryptDecrypt && k.Usage != kms.GenerateVerifyMac:
		return kms.Errorf(kms.CodeUnsupported,
			"%s cannot be rotated: the Vault API does not support key usage %s.", k.ARN, k.Usage)
	case k.ImportsRotations():
		return kms.Errorf(kms.CodeUnsupported, "%s cannot be rotated: its material was imported.", k.ARN)
	case k.Replica():
		return kms.Errorf(kms.CodeUnsupported, "%s is not a multi-region primary key.", k.ARN)
	}
	return nil
}

func rotateTransit(r *gate.Request, _ *TransitRotateRequest) (*gate.Change, error) {
	k, c, err := beginKeyChange(r, "key.rotated")
	if err == nil {
		err = checkTransitRotatable(r, k, true)
	}
	if err != nil {
		return nil, err
	}
	return rotateNow(r, c, k)
}

// days returns the period rounded up to days.
func (q *TransitScheduleRequest) days() int {
	return int((q.Period.Milliseconds() + dayMillis - 1) / dayMillis)
}

// fitsAWS reports whether AWS KMS allows the period.
func (q *TransitScheduleRequest) fitsAWS() bool {
	days := validate.Named("Rotation")
	return q.Period.Milliseconds()%dayMillis == 0 && q.days() >= days.Min && q.days() <= days.Max
}

func checkSchedule(r *gate.Request, q *TransitScheduleRequest) error {
	r.NoteInt("rotationPeriodInDays", q.days())
	if !q.fitsAWS() {
		r.NoteInt("rotationPeriodInSeconds", int(q.Period/time.Second))
	}
	if q.Period < MinTransitPeriod {
		return kms.Errorf(kms.CodeValidation, "auto_rotate_period must be 0 to disable or at least an hour")
	}
	return nil
}

func scheduleConditions(_ *gate.Facts, q *TransitScheduleRequest, name string) (policy.Values, bool) {
	return gate.When(name, "kms:rotationperiodindays", strconv.Itoa(q.days()))
}

func scheduleTransit(r *gate.Request, q *TransitScheduleRequest) (*gate.Change, error) {
	k, c, err := beginKeyChange(r, "key.rotation_disabled")
	if err == nil {
		err = checkTransitRotatable(r, k, false)
	}
	if err != nil {
		return nil, err
	}
	changed := k.Key
	changed.Rotation = nil
	if r.Op == kms.OpEnableKeyRotation {
		s := kms.Rotation{Period: int32(q.days())}
		if !q.fitsAWS() {
			s.Seconds = int64(q.Period / time.Second)
		}
		c.Event, changed.Rotation = "key.rotation_enabled", keepingDate(k, startSchedule(s, r.LogNow()))
	}
	return finishKeyChange(r, c, &changed)
}
