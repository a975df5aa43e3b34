package auth

// Deprecated: use MappingMatches.
var Maps = MappingMatches
