package kms

// StateRule names the set of key states in which an operation is allowed. Every operation that acts on a key has a
// StateRule. CheckState implements the table at https://docs.aws.amazon.com/kms/latest/developerguide/key-state.html.
//
// Lockstep never stores the states Creating, Updating or Unavailable. AWS KMS uses the first two while a change spreads
// between regions, but all regions of a cluster change in one transaction. A key counts as Unavailable while its key
// store is not connected. Changes to such a key are checked against the state that is stored.
type StateRule uint8

// These are the state rules, each with the operations that use it.
const (
	AnyState             StateRule = iota // reads, policies, removing aliases and grants
	StatesUse                             // cryptography, public keys, new grants
	StatesRotate                          // enabling and disabling automatic rotation
	StatesRotateOnDemand                  // RotateKeyOnDemand
	StatesToggle                          // EnableKey, DisableKey
	// new aliases, descriptions and tags; allowed in every state except pending deletion
	StatesManage
	StatesDelete    // ScheduleKeyDeletion
	StatesCancel    // CancelKeyDeletion
	StatesImport    // GetParametersForImport, ImportKeyMaterial
	StatesUnimport  // DeleteImportedKeyMaterial
	StatesReplicate // ReplicateKey
	StatesPromote   // UpdatePrimaryRegion
)

// stateError is the error to return when a key's state does not allow an operation.
type stateError struct {
	code Code
	text string // the part of the message that follows the key's ARN
}

var stateErrors = map[KeyState]stateError{
	StateEnabled:                {CodeInvalidState, "is not pending deletion."}, // for CancelKeyDeletion
	StateDisabled:               {CodeKeyDisabled, "is disabled."},
	StatePendingDeletion:        {CodeInvalidState, "is pending deletion."},
	StatePendingReplicaDeletion: {CodeInvalidState, "is pending replica deletion."},
	StatePendingImport:          {CodeInvalidState, "is pending import."},
	StateUnavailable:            {CodeInvalidState, "is unavailable."},
	StateCreating:               {CodeInvalidState, "is creating."},
	StateUpdating:               {CodeInvalidState, "is updating."},
}

// allowedStates lists the states that each rule allows. AnyState has no entry, because it allows all states.
var allowedStates = map[StateRule]map[KeyState]bool{
	StatesUse:       {StateEnabled: true, StateUpdating: true},
	StatesRotate:    {StateEnabled: true, StateUpdating: true},
	StatesToggle:    {StateEnabled: true, StateDisabled: true},
	StatesManage:    {StateEnabled: true, StateDisabled: true, StatePendingImport: true, StateUnavailable: true, StateCreating: true, StateUpdating: true},
	StatesDelete:    {StateEnabled: true, StateDisabled: true, StatePendingImport: true, StateUnavailable: true, StateCreating: true},
	StatesCancel:    {StatePendingDeletion: true, StatePendingReplicaDeletion: true},
	StatesImport:    {StateEnabled: true, StateDisabled: true, StatePendingImport: true},
	StatesUnimport:  {StateEnabled: true, StateDisabled: true, StatePendingImport: true, StatePendingDeletion: true, StatePendingReplicaDeletion: true},
	StatesReplicate: {StateEnabled: true},
	StatesPromote:   {StateEnabled: true, StateUpdating: true},
}

// These are the CloudTrail names of the events that happen to keys on a schedule, without an API call.
const (
	EventRotateKey                = "RotateKey"
	EventDeleteKey                = "DeleteKey"
	EventDeleteExpiredKeyMaterial = "DeleteExpiredKeyMaterial"
)

// DetailKeyringTerm names a field in the details of an EventDeleteKey. The field holds the number (term) of the newest
// keyring key that encrypted any record of the deleted key.
const DetailKeyringTerm = "keyringTerm"

// ScheduledEvents lists the events that happen to keys on a schedule.
var ScheduledEvents = []string{EventRotateKey, EventDeleteKey, EventDeleteExpiredKeyMaterial}

// CheckState returns nil if the rule allows the state. Otherwise it returns the same error as AWS KMS. arn names the
// key in the error message. A state that this release does not know allows only reads.
func CheckState(rule StateRule, state KeyState, arn string) error {
	if rule == AnyState || state == StateEnabled && rule != StatesCancel || allowedStates[rule][state] {
		return nil
	}
	r, known := stateErrors[state]
	switch {
	case !known:
		return Errorf(CodeInvalidState, "%s is in state %s.", arn, state)
	case rule == StatesCancel:
		return Errorf(CodeInvalidState, "%s is not pending deletion.", arn)
	case rule == StatesRotate && state == StatePendingImport: // only keys with imported material are pending import
		return Errorf(CodeUnsupported, "%s origin is %s which is not valid for this operation.", arn, OriginExternal)
	}
	return Errorf(r.code, "%s %s", arn, r.text)
}

// stateWithMaterial returns ifComplete, or StatePendingImport if imported material is missing.
func (k *Key) stateWithMaterial(ifComplete KeyState) KeyState {
	if k.Origin == OriginExternal && k.lacksMaterial() {
		return StatePendingImport
	}
	return ifComplete
}

// lacksMaterial reports whether the key has no material, or any version of its material is missing. One missing version
// makes the whole key unusable, so that the outcome of a request never depends on which version produced a ciphertext.
func (k *Key) lacksMaterial() bool {
	for i := range k.Materials {
		if k.Materials[i].Missing {
			return true
		}
	}
	return len(k.Materials) == 0
}

// lacksMaterialAt reports whether any imported version of the key's material has expired at the given time (Unix
// milliseconds), even if the material is not deleted yet. Such a key counts as pending import.
func (k *Key) lacksMaterialAt(now int64) bool {
	if k.Origin != OriginExternal {
		return false
	}
	for i := range k.Materials {
		if at := k.Materials[i].Expires; at > 0 && now >= at {
			return true
		}
	}
	return false
}

// StateAt returns the key's state at the given time (Unix milliseconds). A key with expired material is pending import,
// even if the scheduler has not deleted the material yet.
func (k *Key) StateAt(now int64) KeyState {
	if (k.State == StateEnabled || k.State == StateDisabled) && k.lacksMaterialAt(now) {
		return StatePendingImport
	}
	return k.State
}

// AfterCancel returns the state of a key whose deletion is cancelled.
func (k *Key) AfterCancel() KeyState { return k.stateWithMaterial(StateDisabled) }

// AfterImport returns the key's state after material was imported or deleted. A key that is pending import becomes
// enabled once all its material is present. An enabled or disabled key becomes pending import if material is missing.
// Other states do not change.
func (k *Key) AfterImport() KeyState {
	switch k.State {
	case StateEnabled, StateDisabled:
		return k.stateWithMaterial(k.State)
	case StatePendingImport:
		return k.stateWithMaterial(StateEnabled)
	default:
		return k.State
	}
}
