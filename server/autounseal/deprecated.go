package autounseal

// Deprecated: use EncodeHeld.
var Tell = EncodeHeld

// Deprecated: use MergeHeld.
var Learn = MergeHeld
