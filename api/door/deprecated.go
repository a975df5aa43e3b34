package door

// Deprecated: use Limiter.
type Gate = Limiter

// Deprecated: use Slot.
type Place = Slot

// Deprecated: use NewLimiter.
var NewGate = NewLimiter

// Deprecated: use NoDoor.
const OfNone = NoDoor

// Deprecated: use MaxResponseTime.
const Longest = MaxResponseTime
