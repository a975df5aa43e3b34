// Package validate checks the values in requests. The `is` tag of a field names a shape, which is a set of constraints.
// The table shapes is the only place that defines the limits of each shape. Enumeration types need no tag, because
// their values are known from the type.
//
//	Description string `is:"noted,Description"`
//
// A tag may also contain "required", for a field that must be given. Two more options apply to the service, whose
// messages are defined in package kms: "noted" marks fields that appear in audit records, and "later" marks fields that
// are checked after the others.
//
// The AWS doors report all Findings at once, in the wording of AWS's services. The service reports only the first
// violation, and leaves out the value.
package validate
