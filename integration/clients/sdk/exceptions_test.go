package sdk

import (
	"slices"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kms/types"
	"github.com/aws/smithy-go"
)

// exceptions lists all exceptions that the SDK knows. TestExceptions compares the list with the golden documents.
var exceptions = []smithy.APIError{
	&types.AlreadyExistsException{},
	&types.CloudHsmClusterInUseException{},
	&types.CloudHsmClusterInvalidConfigurationException{},
	&types.CloudHsmClusterNotActiveException{},
	&types.CloudHsmClusterNotFoundException{},
	&types.CloudHsmClusterNotRelatedException{},
	&types.ConflictException{},
	&types.CustomKeyStoreHasCMKsException{},
	&types.CustomKeyStoreInvalidStateException{},
	&types.CustomKeyStoreNameInUseException{},
	&types.CustomKeyStoreNotFoundException{},
	&types.DependencyTimeoutException{},
	&types.DisabledException{},
	&types.DryRunOperationException{},
	&types.ExpiredImportTokenException{},
	&types.IncorrectKeyException{},
	&types.IncorrectKeyMaterialException{},
	&types.IncorrectTrustAnchorException{},
	&types.InvalidAliasNameException{},
	&types.InvalidArnException{},
	&types.InvalidCiphertextException{},
	&types.InvalidGrantIdException{},
	&types.InvalidGrantTokenException{},
	&types.InvalidImportTokenException{},
	&types.InvalidKeyUsageException{},
	&types.InvalidMarkerException{},
	&types.KeyUnavailableException{},
	&types.KMSInternalException{},
	&types.KMSInvalidMacException{},
	&types.KMSInvalidSignatureException{},
	&types.KMSInvalidStateException{},
	&types.LimitExceededException{},
	&types.MalformedPolicyDocumentException{},
	&types.NotFoundException{},
	&types.TagException{},
	&types.UnsupportedOperationException{},
	&types.XksKeyAlreadyInUseException{},
	&types.XksKeyInvalidConfigurationException{},
	&types.XksKeyNotFoundException{},
	&types.XksProxyIncorrectAuthenticationCredentialException{},
	&types.XksProxyInvalidConfigurationException{},
	&types.XksProxyInvalidResponseException{},
	&types.XksProxyUriEndpointInUseException{},
	&types.XksProxyUriInUseException{},
	&types.XksProxyUriUnreachableException{},
	&types.XksProxyVpcEndpointServiceInUseException{},
	&types.XksProxyVpcEndpointServiceInvalidConfigurationException{},
	&types.XksProxyVpcEndpointServiceNotFoundException{},
}

// neverGiven lists, with the reason, the exceptions that Lockstep never returns or that would take too long to trigger.
var neverGiven = map[string]string{
	"CloudHsm":                   "there are no CloudHSM key stores",
	"CustomKeyStoreHasCMKs":      "it needs a proxy, which the long tests of package tour have",
	"CustomKeyStoreInvalidState": "it needs a proxy, which the long tests of package tour have",
	"CustomKeyStoreNameInUse":    "it needs a proxy, which the long tests of package tour have",
	"IncorrectTrustAnchor":       "there are no CloudHSM key stores",
	"Xks":                        "it needs a proxy, which the long tests of package tour have",
	"KeyUnavailable":             "a proxy's failure is a KMSInvalidStateException, as at AWS",
	"InvalidAliasName":           "AWS KMS answers ValidationException or NotAuthorizedException, and so does this",
	"KMSInternal":                "it is a fault; api/awskms and service have its tests",
	"ExpiredImportToken":         "a token is good for 24 hours; service has a test with a clock",
}

// testedElsewhere maps the exceptions that TestErrors does not cover to the tests that trigger them.
var testedElsewhere = map[string]func(*testing.T){
	"DependencyTimeout": refusesWhileSealed,
	"Conflict":          otherRequestOfAnInvocation,
}

// TestExceptions checks that each exception of the SDK is either triggered by a test or has a stated reason why not.
func TestExceptions(t *testing.T) {
	given := map[string]bool{}
	for operation, list := range modelled {
		for exception := range strings.FieldsSeq(list) {
			given[exception] = given[exception] || notGiven[operation+"/"+exception] == ""
		}
	}
	all := snapshots(t, "response_snapshot", ".error.snap")
	for _, g := range all {
		if !slices.ContainsFunc(exceptions, func(e smithy.APIError) bool { return e.ErrorCode() == g.name }) {
			t.Errorf("%s is not listed", g.name)
		}
	}
	if len(all) != len(exceptions) {
		t.Errorf("%d golden exceptions, %d that are listed", len(all), len(exceptions))
	}
	for _, e := range exceptions {
		name := strings.TrimSuffix(e.ErrorCode(), "Exception")
		reason := ""
		for prefix, why := range neverGiven {
			if strings.HasPrefix(name, prefix) {
				reason = why
			}
		}
		switch test := testedElsewhere[name]; {
		case given[name] == (reason != "") && test == nil:
			t.Errorf("%s is provoked: %v; is not given because %q", e.ErrorCode(), given[name], reason)
		case test != nil:
			t.Run(e.ErrorCode(), test)
		}
	}
}
