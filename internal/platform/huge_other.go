//go:build !linux

package platform

// HugeHeap does nothing: only Linux wants to be asked for huge pages.
func HugeHeap(int) {}
