//go:build !long

package integration

// rounds returns the number of rounds for a build without the long tag.
func rounds(short, _ int) int { return short }
