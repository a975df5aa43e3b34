package door

// Deprecated: use Limiter.
type Gate = Limiter

// Deprecated: use Slot.
type Place = Slot

// Deprecated: use NewLimiter.
var NewGate = NewLimiter
