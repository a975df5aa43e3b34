// Package awskms is the door for AWS KMS clients. It speaks AWS JSON 1.1 over POST /, where the X-Amz-Target header
// names the operation (for example TrentService.Encrypt). It converts AWS's message structures, which AWS calls shapes,
// into service requests, and converts the responses back. It follows service model 2014-11-01 and
// https://docs.aws.amazon.com/kms/latest/APIReference/. One operation is also served in CBOR; see CBORPath.
//
// Field names, types, constraints, error names and HTTP statuses match AWS KMS; docs/reference/aws-kms.md lists the
// differences. The package makes no decisions itself, because identity, permissions and state belong to the service.
// The most important invariant is that a field unknown to this release is rejected. If it were ignored, the request
// could do more than the caller asked for.
package awskms
