// Package validate checks the values in requests. The `is` tag of a field names a shape, which is a set of constraints.
// All shapes are defined in one table, in shapes.go. Enumeration types need no tag, because their values are known from
// the type.
//
//	Description string `is:"noted,Description"`
//
// A tag may also contain "required", for a field that must be given. Other options apply only to the request types
// of package kms: "noted" marks fields that appear in audit records, "later" marks fields that are checked after
// the others, and "nonempty" marks optional lists that it would be unsafe to ignore when they are empty.
//
// There are two ways to report violations. The AWS doors use Findings, which reports all violations at once, in AWS's
// wording. Lockstep's own service uses Field.Check, which reports only the first violation and leaves out the value.
//
// Messages name fields as AWS does. Create any other error that names a field with Errorf, so that the REST API can
// show its own name for the field.
package validate
