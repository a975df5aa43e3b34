//go:build long

package integration

// rounds returns the number of rounds for a build with the long tag.
func rounds(_, long int) int { return long }
