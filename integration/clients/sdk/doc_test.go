// Package sdk checks that the KMS client of aws-sdk-go-v2 works against a cluster as it does against AWS KMS. It covers
// every operation, every response field, every AWS KMS error that Lockstep can return, and the SDK's retries.
//
// The allowed fields of requests and responses come from the SDK's own golden documents, in the directories
// request_snapshot and response_snapshot of its module, so they are independent of Lockstep. Each call goes to the next
// of three nodes.
package sdk
