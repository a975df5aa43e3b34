package iam_test

import (
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestBuiltInPoliciesCanBeNamed(t *testing.T) {
	const arn = "arn:aws:iam::aws:policy/LockstepAdministrator"
	w := st.NewWorld(t, st.Options{})
	ann := w.NewUser(t, "ann", "")
	role := w.NewRole(t, "r", st.TrustPolicy(st.IAMARN(st.AliceID, "user/ann")), "")
	_, attached := w.As(w.Alice)(kms.OpAttachUserPolicy, &kms.AttachPolicyRequest{Name: "ann", PolicyARN: arn})
	_, bounded := w.As(w.Alice)(kms.OpCreateUser, &kms.CreateUserRequest{Name: "bob", PermissionsBoundary: arn})
	_, assumed := w.As(ann)(kms.OpAssumeRole,
		&kms.AssumeRoleRequest{RoleARN: role, RoleSessionName: "ann", PolicyARNs: []string{arn}})
	for _, err := range []error{attached, bounded, assumed} {
		st.Want(t, "naming a built-in policy", err, "")
	}
}
