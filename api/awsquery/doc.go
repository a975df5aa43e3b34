// Package awsquery is the door for AWS's query protocol, which STS (2011-06-15) and IAM (2010-05-08) use. Requests are
// form-encoded POSTs to /, and responses are XML. The door calls the same service as the REST door.
//
// SDKs, the AWS CLI and infrastructure tools work unchanged with the operations that this package serves, because the
// message structures (which AWS calls shapes), statuses and error codes match AWS's.
//
// Every operation goes through the service, which authenticates, authorizes and audits it. The door refuses any
// parameter that it does not understand, because the parameter might be meant to restrict the request.
//
// See https://docs.aws.amazon.com/IAM/latest/APIReference/ and https://docs.aws.amazon.com/STS/latest/APIReference/.
package awsquery
