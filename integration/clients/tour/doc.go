// Package tour contains only tests. They use the installed versions of boto3 and the AWS CLI to call every KMS, IAM and
// STS operation that those clients know. If a newer client release adds an operation, a test fails until one of its
// steps calls that operation.
package tour
