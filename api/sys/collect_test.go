package sys

import (
	"context"

	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

func (f *fake) Collect(context.Context, Caller, *ceremony.CollectRequest) (*ceremony.CollectAnswer, error) {
	return &ceremony.CollectAnswer{}, nil
}

func (f *fake) CancelCollect(context.Context, Caller, string) (*ceremony.Collection, error) {
	return &ceremony.Collection{}, nil
}
