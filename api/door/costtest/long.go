//go:build long

package costtest

// long selects every shape at every size.
const long = true
