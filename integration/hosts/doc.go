// Package hosts follows docs/deploy/install.md on containers that boot a fresh Debian with systemd, and that reach each
// other over SSH. Its test has the tag long, and 'bash .ci/full hosts' runs it. 'bash .ci/full release' uses the
// same containers to install, upgrade and remove the deb and the rpm.
//
// The test needs root, systemd-nspawn, mmdebstrap, a Debian mirror, /dev/fuse and the package in LOCKSTEP_TEST_DEB.
// LOCKSTEP_TEST_MIRROR names another mirror, and LOCKSTEP_TEST_ROOT a directory that keeps the Debian system between
// runs. The containers write to memory and have their own network, so the machine stays as it was.
package hosts
