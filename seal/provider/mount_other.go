//go:build !linux

package provider

// readOnlyMount is false where Kubernetes and systemd mount no secrets.
func readOnlyMount(string) bool { return false }
