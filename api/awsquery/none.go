package awsquery

import "github.com/lockstep-kms/lockstep/kms"

// These are the requests and responses for IAM resources that Lockstep does not have, such as MFA devices. Tools list
// these resources before they delete a user or role, so the door responds with empty lists.
type (
	emptyList []struct{}

	userListing struct {
		optionalUserParam
		unpaged
	}

	roleListing struct {
		roleParam
		unpaged
	}

	serviceCredentials struct {
		optionalUserParam
		ServiceName string
		AllUsers    bool
		unpaged
	}

	virtualDevices struct {
		AssignmentStatus string `is:"AssignmentStatus"`
		unpaged
	}

	noInstanceProfiles struct {
		InstanceProfiles emptyList
		IsTruncated      bool
	}

	noMFADevices struct {
		MFADevices  emptyList
		IsTruncated bool
	}

	noCertificates struct {
		Certificates emptyList
		IsTruncated  bool
	}

	noSSHPublicKeys struct {
		SSHPublicKeys emptyList
		IsTruncated   bool
	}

	noServiceCredentials struct {
		ServiceSpecificCredentials emptyList
		IsTruncated                bool
	}

	noVirtualDevices struct {
		VirtualMFADevices emptyList
		IsTruncated       bool
	}
)

func emptyResult[Result, Shape any](*Shape, *kms.Empty) *Result { return new(Result) }

func emptyRequest[Shape any](*Shape) *kms.Empty { return &kms.Empty{} }

func absentResourceOperations() []*operation {
	return []*operation{
		newOperation(iam, kms.OpListInstanceProfilesForRole, identityRequest[roleListing],
			emptyResult[noInstanceProfiles, roleListing]),
		newOperation(iam, kms.OpListMFADevices, identityRequest[userListing], emptyResult[noMFADevices, userListing]),
		newOperation(iam, kms.OpListSigningCertificates, identityRequest[userListing],
			emptyResult[noCertificates, userListing]),
		newOperation(iam, kms.OpListSSHPublicKeys, identityRequest[userListing],
			emptyResult[noSSHPublicKeys, userListing]),
		newOperation(iam, kms.OpListServiceSpecificCredentials, identityRequest[serviceCredentials],
			emptyResult[noServiceCredentials, serviceCredentials]),
		newOperation(iam, kms.OpListVirtualMFADevices, emptyRequest[virtualDevices],
			emptyResult[noVirtualDevices, virtualDevices]),
		// The service refuses the two operations on login profiles, because users have no passwords.
		newOperationNoResult(iam, kms.OpGetLoginProfile, identityRequest[optionalUserParam]),
		newOperationNoResult(iam, kms.OpDeleteLoginProfile, identityRequest[optionalUserParam]),
	}
}
