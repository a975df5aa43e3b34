// Package endurance runs three kinds of AWS clients against one cluster for several minutes, while its nodes are killed
// and restarted.
//
// The tests need the build tag long:
//
//	go test -tags long -v -timeout 40m ./endurance
//
// LOCKSTEP_ENDURANCE sets how long the clients run. The default is 10m.
package endurance
