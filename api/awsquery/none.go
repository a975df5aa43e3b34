package awsquery

import "github.com/lockstep-kms/lockstep/kms"

// These are the requests and responses for IAM resources that Lockstep does not have, such as MFA devices. Tools list
// these resources before they delete a user or role, so the door responds with empty lists.
type (
	emptyList []struct{}

	selfListing struct {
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
		serve(iam, kms.OpListInstanceProfilesForRole, identityOf[roleListing],
			emptyResult[noInstanceProfiles, roleListing]),
		serve(iam, kms.OpListMFADevices, identityOf[selfListing], emptyResult[noMFADevices, selfListing]),
		serve(iam, kms.OpListSigningCertificates, identityOf[selfListing], emptyResult[noCertificates, selfListing]),
		serve(iam, kms.OpListSSHPublicKeys, identityOf[selfListing], emptyResult[noSSHPublicKeys, selfListing]),
		serve(iam, kms.OpListServiceSpecificCredentials, identityOf[serviceCredentials],
			emptyResult[noServiceCredentials, serviceCredentials]),
		serve(iam, kms.OpListVirtualMFADevices, emptyRequest[virtualDevices],
			emptyResult[noVirtualDevices, virtualDevices]),
		// The service refuses the two operations on login profiles, because users have no passwords.
		serveNoResult(iam, kms.OpGetLoginProfile, identityOf[optionalUserParam]),
		serveNoResult(iam, kms.OpDeleteLoginProfile, identityOf[optionalUserParam]),
	}
}
