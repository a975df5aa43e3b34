package gate

import (
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/validate"
)

// ErrDryRun returns the error that a dry run gets if the request would have succeeded.
func ErrDryRun() error {
	return validate.Errorf(kms.CodeDryRun, "The request would have succeeded, but the {DryRun} option is set.")
}

// OrDryRun returns the result of a dry run: err if it is not nil, and otherwise ErrDryRun.
func OrDryRun(err error) error {
	if err != nil {
		return err
	}
	return ErrDryRun()
}
