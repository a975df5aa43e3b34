// Package phrase holds the parts of a node's messages that the commands and clients of release 9 look for, so nodes
// must keep sending them. This release decides by codes, reasons and fields.
package phrase

// Parts of error messages.
const (
	NoRoute          = "nothing at this path"
	NoSimilarRoute   = " GET" // follows NoRoute and a period, unless the path is a misspelling of a route
	UnknownMember    = "unknown member"
	UnknownParameter = "no query parameter"
	NotTrusted       = "not trusted" // auth/oidc may not import this, and has a copy
)

// RecoveryMemory begins the limit_reminder about memory.
const RecoveryMemory = "the data has outgrown the memory for a recovery"

// RenewCertificate is the advice that marks a finding about a certificate, whatever its check.
const RenewCertificate = "renew the certificate, even if it has expired, and replace the file: " +
	"'lockstep cert renew FILE --ca DIR'"

// Parts of health warnings.
const (
	CutOff              = "this node is cut off"
	MemoryLow           = "this node is short of memory"
	AccountFull         = "an account is full"
	KMIPCertificate     = "a KMIP client's certificate"
	CertificateExpired  = "certificate has expired"
	CertificateExpiring = "certificate ends"
)

// Parts of the reason why a member is not healthy.
const (
	DiskLow  = "too little free disk space"
	DiskFull = "the data disk is full"
)

// Parts of the differences that a merge reports.
const (
	PendingDeletion = "is pending deletion here" // must come first; decides the command's exit status
	DeletedVersion  = "deleted version"
	Undo            = ". To undo"
)
