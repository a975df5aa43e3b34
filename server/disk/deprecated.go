package disk

// Deprecated: use Probe.
type Look[T any] = Probe[T]
