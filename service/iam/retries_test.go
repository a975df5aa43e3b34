package iam_test

import (
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// doOnce makes a call with a fixed idempotency key, so a second such call is a retry.
func (w *world) doOnce(t *testing.T, who servicetest.Credentials, op *kms.Operation, request any) (any, error) {
	call := servicetest.Call(who, op, request)
	call.IdempotencyKey = "id"
	result, err := w.Node.Service.Do(t.Context(), call)
	if err != nil {
		return nil, err
	}
	return result.Answer, nil
}

func TestRetriedCreateAccountAfterItsAccessKeyWasDeleted(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	create := &kms.CreateAccountRequest{Name: "retried"}
	answer, err := w.doOnce(t, w.Root, kms.OpCreateAccount, create)
	servicetest.Want(t, "the first request", err, "")
	first := answer.(*kms.CreateAccountAnswer)
	root := servicetest.Credentials{AccessKeyID: first.AccessKeyID, Secret: string(first.SecretAccessKey)}
	w.Must(t, root, kms.OpCreateAccessKey, &kms.IdentityRequest{Name: "<root_account>"})
	w.Must(t, root, kms.OpDeleteAccessKey,
		&kms.DeleteAccessKeyRequest{Name: "<root_account>", AccessKeyID: first.AccessKeyID})

	_, err = w.doOnce(t, w.Root, kms.OpCreateAccount, create)
	servicetest.Want(t, "the retry", err, kms.CodeNotFound)
}

func TestRetriedCreatePolicyIsAuthorizedWithoutItsTags(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	const untaggedOnly = `{"Version": "2012-10-17", "Statement": {"Effect": "Allow", "Action": "iam:*", "Resource": "*",
		"Condition": {"Null": {"aws:ResourceTag/team": "true"}}}}`
	user := w.NewUser(t, "u", kms.PolicyDocument(untaggedOnly))
	for _, what := range []string{"the first request", "the retry"} {
		_, err := w.doOnce(t, user, kms.OpCreatePolicy, &kms.CreatePolicyRequest{
			Name: "p", PolicyDocument: kms.PolicyDocument(untaggedOnly), Tags: map[string]string{"team": "shop"},
		})
		servicetest.Want(t, what, err, "")
	}
}
