// Package tour contains only tests. They use the installed versions of boto3 and the AWS CLI to call every KMS, IAM and
// STS operation that those clients know. A test fails if a newer client release knows an operation that no step calls.
package tour
