package provider

// Deprecated: use SameScheme.
var Knows = SameScheme
