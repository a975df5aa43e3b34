// Package validate says what values requests may have. A member's tag `is` names the shape of its values. The table shapes has the limits of
// each shape, and they are nowhere else. Enumerations need no tag: their types list the values.
//
//	Description string `is:"noted,Description"`
//
// A tag may also have "required", for a member that must be given. Two more words are for the service, whose messages are those of package
// kms: "noted" for members that audit records show, and "later" for members that it checks after the others.
//
// The doors for AWS's clients answer all Findings at once, in the words of AWS's services. The service refuses the first one, without
// the value.
package validate
