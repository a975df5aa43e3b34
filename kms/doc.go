// Package kms defines Lockstep's domain types: keys, aliases, accounts, their states, the error type and the operation
// table. Names and spellings follow AWS KMS (https://docs.aws.amazon.com/kms/latest/APIReference/).
//
// The package knows nothing about storage, networking or authentication. All of its functions are pure.
//
// Operations lists every Operation that exists. The doors (API front ends), the command line, the audit trail and the
// OpenAPI document are all checked against that table.
package kms
