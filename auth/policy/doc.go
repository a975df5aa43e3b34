// Package policy implements the access policy language of AWS IAM and KMS. Its compiler reports each mistake with a
// line and column. Its evaluator is pure, decides on a request, and reports which statement decided.
//
// An explicit deny in any policy wins. Nothing is allowed unless a statement or a grant allows it, and an unreadable
// policy denies. The package does not know which principals, actions or keys exist, and it keeps no state.
//
// Text from a request or an identity is never interpreted as a pattern. Only the wildcards and variables that Parse
// found in the document have a special meaning.
package policy
