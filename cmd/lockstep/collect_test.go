package main

import (
	"context"

	"github.com/lockstep-kms/lockstep/api/sys"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

func (n *node) Collect(context.Context, sys.Caller, *ceremony.CollectRequest) (*ceremony.CollectAnswer, error) {
	return &ceremony.CollectAnswer{}, nil
}

func (n *node) CancelCollect(context.Context, sys.Caller, string) (*ceremony.Collection, error) {
	return &ceremony.Collection{}, nil
}
