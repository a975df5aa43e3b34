// Package sigv4 verifies requests signed with AWS Signature Version 4 (header form), as the SDKs, the AWS CLI, boto3
// and curl sign them for AWS KMS.
//
// Protocol: https://docs.aws.amazon.com/IAM/latest/UserGuide/reference_sigv-create-signed-request.html
//
// # Usage
//
// Parse checks everything that can be checked without the secret: the form, the time and the scope. It returns the
// claimed access key id. The caller looks up that id's secret and passes it to Verify, or passes an empty secret if the
// id is unknown. The caller must not trust any part of the request until Verify has returned nil.
//
// # Guarantees
//
//   - The method, host, path, query, body and signed headers of a verified request are exactly those that the owner of
//     the secret signed, at a time within five minutes (Skew) of now.
//   - These headers must always be signed, and each may appear only once: host, the header that gives the time
//     (X-Amz-Date, or else Date), Content-Type (unless Rules.Untyped is set), every X-Amz- header in the request, and
//     the headers in Rules.Required.
//   - The signature always covers the body, because the body's hash is computed from the received bytes. If
//     X-Amz-Content-Sha256 is sent, it must equal that hash, so UNSIGNED-PAYLOAD and STREAMING- payloads are refused.
//   - A refusal takes the same work whether the access key is unknown, cached or not cached: one key derivation and one
//     constant-time comparison. Only a request that verifies can be cheaper.
//   - A cached signing key is used only with the secret it was derived from, and only requests that verify add keys to
//     the cache.
//   - Every input has a size limit, and no request data can inject a line break into the canonical request.
//
// # Design decisions
//
//   - Path: for services other than S3, AWS clients escape the already escaped path once more before they sign it. curl
//     signs the path as sent. That form is accepted too, unless it could be confused with another path (see
//     mayBeSignedAsSent). Some clients sign the normalized path and others sign the path they send, so a path is
//     accepted only if the two are the same. Empty, "." and ".." segments are therefore refused, even when escaped.
//   - Query: names and values are unescaped as net/url does, with '+' for a space, and are then escaped again and
//     sorted by name and value. Empty pairs and invalid escapes are refused. A name that begins with X-Amz-, in any
//     case or escaping, is refused, because presigned URLs are not accepted.
//   - Header values: surrounding whitespace is removed, and each run of spaces becomes one space. Headers with the same
//     name are joined with commas in the order in which they arrived.
//   - Header names must be in net/http's canonical form, so that a name cannot appear in the map twice.
//   - The Authorization header must have each part exactly once, with sorted lower-case header names and a lower-case
//     signature. Only the order of its parts and the spaces around its commas can vary. SigV4a (AWS4-ECDSA-P256-SHA256)
//     is refused.
//   - A scope may name only the services and regions listed in Rules. There is no way to accept all of them.
//
// # Limitations
//
//   - As with AWS, a request can be replayed within the five minutes. The package does not remember requests, but a
//     server can use InvocationID to recognize a copy of one that has a signed id.
//   - A signature does not cover the order of query parameters with the same name, nor whether a list was sent in one
//     header or in several. A server must not depend on either.
//   - The access key id itself is not signed. It only selects the secret, so two ids must never share a secret.
//   - The security token is returned as it was received. The caller must check that it belongs to the access key.
//   - A request does not verify if SignedHeaders contains ":authority" or a header that net/http removes
//     (Transfer-Encoding, Trailer). No AWS client signs these.
//
// # The most important invariant
//
// Parse, Verify and the handler must all see the same Request: the raw path and query as they arrived, and the whole
// body. If the body is read again, the path is cleaned first, or a header is set in between, the handler acts on data
// that was not signed.
package sigv4
