// Package effort lets a test do more work under the build tag long than in an ordinary run.
package effort

// Pick returns short in an ordinary run, and long under the build tag long.
func Pick(short, long int) int {
	if Long {
		return long
	}
	return short
}
