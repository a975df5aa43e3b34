package gate

import "github.com/lockstep-kms/lockstep/kms"

// ErrDryRun is the answer to a request that would have succeeded.
func ErrDryRun() error {
	return kms.Errorf(kms.CodeDryRun, "The request would have succeeded, but the DryRun option is set.")
}

// OrDryRun is the end of a dry run.
func OrDryRun(err error) error {
	if err != nil {
		return err
	}
	return ErrDryRun()
}
