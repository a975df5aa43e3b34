package offline

// Deprecated: use State.
type Kept = State
