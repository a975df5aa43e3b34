//go:build !linux

package provider

// readOnlyMount returns false on systems other than Linux, where Kubernetes and systemd do not mount secrets.
func readOnlyMount(string) bool { return false }
