package validate

import (
	"reflect"
	"regexp"
	"strings"
	"sync"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// Shape is a set of constraints on a value. Min and Max bound the characters of a string, the bytes of a blob, the
// elements of a list, or the value of a number.
type Shape struct {
	Min, Max   int // a Max of 0 means no upper limit
	Pattern    *Pattern
	Enum       []string // allowed values; nil allows any value
	Each       string   // name of the shape of a list's elements; "" allows any value
	Secret     bool     // the value is left out of error messages
	Forbidden  bool     // no value is allowed
	CountBytes bool     // String length is counted in bytes, not characters, for text that is not meant for people.

	// Message, if set, replaces the text of the violated constraint in the errors of CheckText, CheckNumber and
	// CheckLength. It completes the phrase "Member must ...". If Code is also set, Message is the whole message of an
	// error with that code.
	Message string
	Code    kms.Code
}

// Pattern is a regular expression from an AWS service model. The whole value must match it.
type Pattern struct {
	source     string
	expression func() *regexp.Regexp
}

// codePoint matches the \uXXXX escapes of the service models, which package regexp does not support.
var codePoint = regexp.MustCompile(`\\u([0-9A-F]{4,6})`)

// onFirstUse puts off compiling, for which every start of the program would otherwise pay.
func onFirstUse(expression string) func() *regexp.Regexp {
	return sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(expression) })
}

func pattern(model string) *Pattern {
	return &Pattern{model, onFirstUse(`\A(?:` + codePoint.ReplaceAllString(model, `\x{$1}`) + `)\z`)}
}

func (p *Pattern) matches(text string) bool {
	if p == nil {
		return true
	}
	// Classes such as \p{L} must not grow with Go's version of Unicode.
	if strings.Contains(p.source, `\p{`) && strings.ContainsFunc(text, isUnassigned) {
		return false
	}
	return p.expression().MatchString(text)
}

// Named returns the shape with the given name. It panics if there is no such shape, which only a mistake in a tag can
// cause.
func Named(name string) *Shape {
	s, ok := shapes[name]
	if !ok {
		panic("validate: there is no shape " + name)
	}
	return s
}

var (
	documentPattern = pattern(`[\u0009\u000A\u000D\u0020-\u00FF]+`)
	namePattern     = pattern(`[\w+=,.@-]+`)
	sessionPattern  = pattern(`[\w+=,.@-]*`)
	arnPattern      = pattern(`[\u0009\u000A\u000D\u0020-\u007E\u0085\u00A0-\uD7FF\uE000-\uFFFD\u10000-\u10FFFF]+`)
	tagKeyPattern   = pattern(`[\p{L}\p{Z}\p{N}_.:/=+\-@]+`)
	keyNamePattern  = pattern(`^[a-zA-Z0-9:/_-]+$`)
)

// accountAliasPattern is the pattern for an account alias. Error messages show AWS's expression. Matching uses an
// equivalent expression without the look-ahead, which package regexp does not support.
var accountAliasPattern = &Pattern{`^[a-z0-9]([a-z0-9]|-(?!-)){1,61}[a-z0-9]$`,
	onFirstUse(`\A[a-z0-9](-?[a-z0-9])*\z`)}

// endpointPattern is the pattern for a proxy's endpoint. Error messages show AWS's expression, which allows no port.
var endpointPattern = &Pattern{`^https://[a-zA-Z0-9.-]+$`,
	onFirstUse(`\Ahttps://[a-zA-Z0-9.-]+(:[1-9][0-9]{0,4})?\z`)}

const constraintText = "Keys and values of a grant constraint can have at most 384 characters, and keys must not " +
	"be empty."

// shapes maps the names used in tags to the constraints of AWS's service models. Some models allow more than AWS really
// accepts, for example for the waiting period of a deletion. Those limits come from AWS's API reference.
var shapes = map[string]*Shape{
	"Nothing": {Forbidden: true},
	"Policy":  {Min: 1, Max: 131072, Pattern: documentPattern},
	"Note":    {Max: 1000},

	// A set has at most 32 key shares, of 99 characters each.
	"KeyShares": {Min: 1, Max: 32, Each: "KeyShare"},
	"KeyShare":  {Min: 1, Max: 256, Secret: true},

	// Recipients are the public keys of the share holders. A post-quantum age key has 1,959 characters.
	"Recipients":   {Min: 1, Max: 32, Each: "RecipientKey"},
	"RecipientKey": {Min: 1, Max: 4096},

	"Items": {Min: 1, Max: 500}, // items of a batch

	// The name of a provider's auto-unseal key.
	"AutoUnsealKey": {Min: 1, Max: 1024},

	// Secrets.
	"SecretName":     {Min: 1, Max: 512, CountBytes: true},
	"SecretPrefix":   {Max: 512, CountBytes: true},
	"SecretSource":   {Max: 128, CountBytes: true},
	"SecretValue":    {Min: 2, Max: kms.MaxSecretValue, Secret: true},
	"SecretVersion":  {Max: 1<<31 - 1},
	"SecretVersions": {Max: 250},
	"Delimiter":      {Enum: []string{"/"}},

	// CloudTrail.
	"LookupValue": {Min: 1, Max: 2000},
	"LookupAttribute": {Enum: []string{"EventId", "EventName", "ReadOnly", "Username", "ResourceType", "ResourceName",
		"EventSource", "AccessKeyId"}},

	// KMIP.
	"ObjectID":   {Min: 1, Max: 256, CountBytes: true},
	"ObjectName": {Min: 1, Max: 1024, CountBytes: true},
	"ObjectScope": {Min: 1, Max: 64, Pattern: pattern(`\w[\w.-]*`), Code: kms.CodeValidation,
		Message: "A scope name must have 1 to 64 letters, digits, '_', '.' and '-', such as mysql-prod."},
	"Fingerprint":       {Min: 8, Max: 64},
	"ObjectValue":       {Min: 1, Max: kms.DefaultMaxSecretValue, Secret: true},
	"ClientCertificate": {Min: 1, Max: 8192, CountBytes: true, Secret: true},

	// Mounts.
	"MountPath": {Min: 1, Max: 128, CountBytes: true},
	"KVVersion": {Min: 1, Max: 2},
	"MountType": {Enum: []string{kms.MountKV, kms.MountTransit}},

	// Keys migrated from Vault.
	"VaultVersion": {Min: 1, Max: 1 << 30},
	"VaultCipher":  {Enum: []string{kms.VaultAES128, kms.VaultAES256, kms.VaultChaCha, kms.VaultXChaCha}},
	"VaultKDF":     {Enum: []string{kms.VaultHKDF, kms.VaultCounterKDF}},

	// AWS KMS, and the tagging API.
	"Key":       {Min: 1, Max: 2048},
	"KeyID":     {Min: 1, Max: 2048}, // does not accept an alias
	"Alias":     {Min: 1, Max: 256, Pattern: keyNamePattern},
	"Plaintext": {Min: 1, Max: 4096, Secret: true},
	"Message":   {Min: 1, Max: 4096, Secret: true},
	"Signed": {Min: 1, Max: 4096, Secret: true,
		Message: "have 1 to 4096 bytes. For a longer message with RSA or ECDSA, hash it with the signing algorithm's " +
			"hash function and send the digest with message_type DIGEST. For ML-DSA, send mu with EXTERNAL_MU. " +
			"Ed25519 cannot sign a longer message here: the signer and the verifier must both use its hash as the " +
			"message"},
	"Blob":          {Min: 1, Max: 6144, Secret: true},
	"PublicKey":     {Min: 1, Max: 8192, Secret: true},
	"Attestation":   {Min: 1, Max: 262144, Secret: true},
	"KeyPolicyName": {Min: 1, Max: 128, Pattern: pattern(`[\w]+`)},
	"Description":   {Max: 8192},
	"Search":        {Max: 256},
	"Principal":     {Min: 1, Max: 256, Pattern: pattern(`^[\w+=,.@:/-]+$`)},
	"GrantName": {Min: 1, Max: 256, Pattern: keyNamePattern,
		Message: "satisfy regular expression pattern: ^[a-zA-Z0-9:/_-]+$ and have length less than or equal to 256"},
	"GrantID":       {Min: 1, Max: 128},
	"GrantTokens":   {Max: 10, Each: "GrantToken"},
	"GrantToken":    {Min: 1, Max: 8192, CountBytes: true, Secret: true},
	"TagKeys":       {Each: "TagKey"},
	"TagKey":        {Min: 1, Max: 128},
	"TagValues":     {Each: "TagValue"},
	"TagValue":      {Max: 256},
	"Marker":        {Min: 1, Max: 1024, Pattern: pattern(`[\u0020-\u00FF]*`)},
	"Page1000":      {Min: 1, Max: 1000},
	"Page100":       {Min: 1, Max: 100},
	"Page50":        {Min: 1, Max: 50},
	"PageToken":     {Max: 2048},
	"PageOfTags":    {Min: 100, Max: 500},
	"ARNs":          {Min: 1, Max: 100},
	"NumberOfBytes": {Min: 1, Max: 1024},
	"Window":        {Min: 7, Max: 30},
	"Rotation":      {Min: 90, Max: 2560},
	"Material": {Min: 64, Max: 64, Pattern: pattern(`^[a-f0-9]+$`),
		Message: "satisfy regular expression pattern: ^[a-f0-9]{64}$"},
	"MaterialNote": {Max: 256, Pattern: pattern(`^[a-zA-Z0-9:/_\s.-]*$`),
		Message: `satisfy regular expression pattern: ^[a-zA-Z0-9:/_\s.-]+$ and have length less than or equal to 256`},
	"Region":          {Min: 1, Max: 32, Pattern: pattern(`^([a-z]+-){2,3}\d+$`)},
	"KeyPairSpec":     enumShape(kms.DataKeyPairSpecs),
	"WrappingKeySpec": enumShape(kms.WrappingKeySpecs),
	"ResourceOwners":  {Max: 2, Each: "ResourceOwner"},
	"ResourceOwner":   {Enum: []string{"SELF", "OTHER_ACCOUNTS_VIA_RAM"}},
	"Materials":       {Enum: []string{"ALL_KEY_MATERIAL", "ROTATIONS_ONLY"}},
	"DryRunModifiers": {Each: "DryRunModifier"},
	"DryRunModifier":  {Enum: []string{"IGNORE_CIPHERTEXT"}},
	"RecipientCipher": {Enum: []string{"RSAES_OAEP_SHA_256"}},

	// AWS KMS custom key stores, which are outside the cluster.
	"StoreID":       {Min: 1, Max: 64},
	"StoreName":     {Min: 1, Max: 256},
	"HsmCluster":    {Min: 19, Max: 24, Pattern: pattern(`cluster-[2-7a-zA-Z]{11,16}`)},
	"TrustAnchor":   {Min: 1, Max: 5000},
	"StorePassword": {Min: 7, Max: 32, Secret: true},
	"XksKey":        {Min: 1, Max: 128, Pattern: pattern(`^[a-zA-Z0-9-_.]+$`)},
	"XksEndpoint":   {Min: 10, Max: 128, Pattern: endpointPattern, Message: "be https://HOST or https://HOST:PORT"},
	"XksPath": {Min: 10, Max: 128, Pattern: pattern(
		`^(/[a-zA-Z0-9\/_-]+/kms/xks/v\d{1,2})$|^(/kms/xks/v\d{1,2})$`)},
	"XksVpc": {Min: 20, Max: 64, Pattern: pattern(
		`^(com|eu)\.amazonaws\.vpce\.([a-z]+-){2,3}\d+\.vpce-svc-[0-9a-z]+$`)},
	"XksVpcOwner":  {Min: 12, Max: 12, Pattern: pattern(`[0-9]{12}`)},
	"XksAccessKey": {Min: 20, Max: 30, Pattern: pattern(`^[A-Z2-7]+$`), Secret: true},
	"XksSecret":    {Min: 43, Max: 64, Pattern: pattern(`^[a-zA-Z0-9\/+=]+$`), Secret: true},

	// IAM.
	"UserName":         {Min: 1, Max: 64, Pattern: namePattern},
	"AccountAlias":     {Min: 3, Max: 63, Pattern: accountAliasPattern},
	"GroupName":        {Min: 1, Max: 128, Pattern: namePattern},
	"RoleName":         {Min: 1, Max: 64, Pattern: namePattern},
	"PolicyName":       {Min: 1, Max: 128, Pattern: namePattern},
	"Path":             {Min: 1, Max: 512, Pattern: pattern(`(\u002F)|(\u002F[\u0021-\u007E]+\u002F)`)},
	"PathPrefix":       {Min: 1, Max: 512, Pattern: pattern(`\u002F[\u0021-\u007F]*`)},
	"ARN":              {Min: 20, Max: 2048, Pattern: arnPattern},
	"RoleDescription":  {Max: 1000, Pattern: pattern(`[\u0009\u000A\u000D\u0020-\u007E\u00A1-\u00FF]*`)},
	"RoleDuration":     {Min: 3600, Max: 43200},
	"Tags":             {Max: 50},
	"IdentityTagKeys":  {Max: 50, Each: "IdentityTagKey"},
	"IdentityTagKey":   {Min: 1, Max: 128, Pattern: tagKeyPattern},
	"IdentityTagValue": {Max: 256, Pattern: pattern(`[\p{L}\p{Z}\p{N}_.:/=+\-@]*`)},
	"IdentityMarker":   {Min: 1, Max: 320, Pattern: pattern(`[\u0020-\u00FF]+`)},
	"AccessKeyID":      {Min: 16, Max: 128, Pattern: pattern(`[\w]+`)},
	"AccessKeyStatus":  {Enum: []string{"Active", "Inactive", "Expired"}},
	"PolicyVersion":    {Pattern: pattern(`v[1-9][0-9]*(\.[A-Za-z0-9-]*)?`)},
	"PolicyScope":      {Enum: []string{"All", "AWS", "Local"}},
	"PolicyUsage":      {Enum: []string{"PermissionsPolicy", "PermissionsBoundary"}},
	"EntityFilter":     {Enum: []string{"User", "Role", "Group", "LocalManagedPolicy", "AWSManagedPolicy"}},
	"AssignmentStatus": {Enum: []string{"Assigned", "Unassigned", "Any"}},
	"IssuerURL":        {Min: 1, Max: 255},
	"Audiences":        {Each: "Audience"},
	"Audience":         {Min: 1, Max: 255},
	"ClientIDs":        {Max: 100},
	"Thumbprints":      {Each: "Thumbprint"},
	"Thumbprint":       {Min: 40, Max: 40},
	"Actions":          {Min: 1, Max: 100, Each: "Action"},
	"Action":           {Min: 3, Max: 128},
	"Resources":        {Each: "Resource"},
	"Resource":         {Min: 1, Max: 2048},
	"ContextEntries":   {Max: 100},
	"ContextKey":       {Min: 5, Max: 256},
	"ContextType": {Enum: []string{"string", "stringList", "numeric", "numericList", "boolean", "booleanList", "ip",
		"ipList", "binary", "binaryList",
		"date", "dateList"}},

	// Auth mounts. No part of a path begins with a dot, so that a client does not take it for . or .. and remove it.
	"AuthMount": {Min: 1, Max: 128, Pattern: pattern(`[\w-][\w.@-]*(/[\w-][\w.@-]*)*`), Code: kms.CodeValidation,
		Message: "An auth mount is the path between auth/ and /login, such as k8s-prod or ci/gitlab: " +
			"up to 128 letters, digits and _.@-, with single slashes."},
	"RolePart": {Min: 1, Max: 64, Pattern: namePattern},

	"AppRoleID":   {Max: 256, Pattern: pattern(`[!-~]*`), Secret: true},
	"SecretID":    {Min: 1, Max: 1024, CountBytes: true, Secret: true},
	"Accessor":    {Min: 1, Max: 64, Secret: true},
	"LoginLimit":  {Max: 1<<31 - 1},
	"ClockLeeway": {Max: 3600},

	// STS.
	"SessionName": {Min: 2, Max: 64, Pattern: sessionPattern,
		Message: `satisfy regular expression pattern: [\w+=,.@-]* and have 2 to 64 characters`},
	"ExternalID": {Min: 2, Max: 1224, Pattern: pattern(`[\w+=,.@:\/-]*`),
		Message: `satisfy regular expression pattern: [\w+=,.@:\/-]* and have 2 to 1224 characters`},
	"SessionDuration":  {Min: 900, Max: 43200},
	"OwnDuration":      {Min: 900, Max: 129600},
	"SessionPolicies":  {Max: 10},
	"SessionPolicy":    {Min: 1, Pattern: documentPattern},
	"WebSessionPolicy": {Min: 1, Max: 2048, Pattern: documentPattern},
	"WebIdentityToken": {Min: 4, Max: 20000},

	// Shapes that Lockstep's own service defines.
	"Account": {Pattern: pattern(`[0-9]{12}`), Code: kms.CodeValidation,
		Message: "An account ID must have 12 digits."},
	"AccountName": {Max: 256},
	"AccessKey":   {Pattern: pattern(`[a-zA-Z0-9]{20}`), Message: "have 20 letters and digits"},
	"PolicyAction": {Max: 128, Pattern: pattern(`[a-zA-Z0-9]+:[a-zA-Z0-9:]+`),
		Message: "be a policy action such as kms:Encrypt"},
	"Token":          {Min: 1, Max: 20000, CountBytes: true},
	"Reference":      {Min: 1, Max: 2048, CountBytes: true},
	"AnchorName":     {Min: 1, Max: 128, Pattern: namePattern},
	"ThumbprintList": {Max: 5, Each: "Digest"},
	"Digest":         {Pattern: pattern(`[0-9a-fA-F]{40}`), Message: "have 40 hexadecimal digits"},
	"Grant": {Pattern: pattern(`[0-9a-f]{64}`), Code: kms.CodeInvalidGrantID,
		Message: "A grant ID must have 64 lower-case hexadecimal digits."},
	"GrantOperations": {Min: 1, Max: len(kms.GrantOperations)},
	// StoreText is for the fields of custom key store requests. It bounds what reaches the audit record. The
	// handlers and the AWS KMS door check AWS's exact constraints.
	"StoreText":        {Max: 256},
	"TagFilters":       {Max: 50},
	"FilterValues":     {Max: 20},
	"ResourceTypes":    {Max: 100},
	"ResourceARNs":     {Max: 100},
	"ResourceARN":      {Min: 1, Max: 1011, CountBytes: true},
	"Filter":           {Min: 1, Max: 2048, CountBytes: true},
	"Mappings":         {Min: 1, Max: 50},
	"MappingText":      {Max: 255},
	"SimulatedContext": {Max: 100, Message: "have at most 100 condition keys"},
	"ConstraintPairs":  {Max: 8, Code: kms.CodeValidation, Message: "A grant constraint can have at most 8 pairs."},
	"ConstraintKey":    {Min: 1, Max: 384, Code: kms.CodeValidation, Message: constraintText},
	"ConstraintValue":  {Max: 384, Code: kms.CodeValidation, Message: constraintText},
	"NodeName": {Pattern: pattern(`[a-z0-9]([a-z0-9.-]{0,61}[a-z0-9])?`), Code: kms.CodeValidation,
		Message: "A node name must have 1 to 63 characters of a-z, 0-9, '.' and '-', and begin and end with a letter " +
			"or digit."},
	"SiteName": {Pattern: pattern(`(-|[a-z0-9]([a-z0-9.-]{0,61}[a-z0-9])?)`), Code: kms.CodeValidation,
		Message: "A site name must have 1 to 63 characters of a-z, 0-9, '.' and '-', and begin and end with a letter " +
			"or digit."},
	"StageID": {Pattern: pattern(`[0-9a-f]{32}`), Code: kms.CodeValidation,
		Message: "A stage ID must have 32 lower-case hexadecimal digits."},
	"HeldList": {Pattern: pattern(`[0-9a-f]{32}`), Code: kms.CodeValidation,
		Message: "The list ID must have 32 hexadecimal digits. Copy it from the earlier response that listed the " +
			"held deletions."},
	"NodeNames":   {Max: 250, Each: "NodeName"},
	"ApprovalIDs": {Min: 1, Max: ceremony.MaxSignedRequests, Each: "ApprovalID"},
	"ApprovalID": {Pattern: pattern(`[0-9a-f]{16}`), Code: kms.CodeValidation,
		Message: "The ID of an approval request must have 16 hexadecimal digits. 'lockstep approval list' shows them."},
	"ExceptionsDigest": {Pattern: pattern(`[0-9a-f]{32}`)},
	"SSHSignature":     {Min: 1, Max: 8 << 10, Secret: true},
	"OpenItemIDs":      {Min: 1, Max: 1000, Each: "OpenItemID"},
	"OpenItemID": {Pattern: pattern(`[0-9a-f]{16}`), Code: kms.CodeValidation,
		Message: "The ID of an open item must have 16 hexadecimal digits. 'lockstep operator open-item list' " +
			"shows them."},
	"MergedNames":   {Max: 1000, Each: "MergedName"},
	"MergedName":    {Min: 1, Max: 2048},
	"PreviousState": {Min: 1, Max: 255},
	"RevivedList": {Pattern: pattern(`[0-9a-f]{32}`), Code: kms.CodeValidation,
		Message: "The list ID must have 32 lower-case hexadecimal digits. Copy it from the earlier response that " +
			"listed what the restore would bring back."},
	"KeyFingerprint": {Pattern: pattern(`SHA256:[0-9a-fA-F]{64}`), Code: kms.CodeValidation,
		Message: "The fingerprint of a certificate's key must be SHA256: followed by 64 hexadecimal digits, as shown " +
			"by the refused node and in its status."},
}

// structListShape limits lists of structs for which no model gives a maximum length. AWS KMS accepts no list this long.
var structListShape = &Shape{Max: 200}

// enumerations maps the enumeration types of package kms to their allowed values. It includes values that AWS defines
// and Lockstep does not support, because AWS clients may send them.
var enumerations = map[reflect.Type]*Shape{
	reflect.TypeFor[kms.KeySpec]():  enumShape(kms.KeySpecs),
	reflect.TypeFor[kms.KeyUsage](): enumShape(kms.KeyUsages),
	reflect.TypeFor[kms.KeyState](): enumShape(kms.KeyStates),
	reflect.TypeFor[ceremony.KeyringState](): enumShape([]ceremony.KeyringState{ceremony.KeyringPresent,
		ceremony.KeyringReplaced, ceremony.KeyringGone}),
	reflect.TypeFor[ceremony.CopyKind](): enumShape([]ceremony.CopyKind{ceremony.CopyLog, ceremony.CopySnapshots,
		ceremony.CopyBackups,
		ceremony.CopyPreviousState, ceremony.CopyFormerState}),
	reflect.TypeFor[ceremony.AutoUnseal]():        enumShape(ceremony.AutoUnsealStates),
	reflect.TypeFor[kms.KeyManager]():             enumShape([]kms.KeyManager{kms.ManagerCustomer, kms.ManagerAWS}),
	reflect.TypeFor[kms.Origin]():                 enumShape(kms.Origins),
	reflect.TypeFor[kms.DataKeySpec]():            enumShape(kms.DataKeySpecs),
	reflect.TypeFor[kms.MessageType]():            enumShape(kms.MessageTypes),
	reflect.TypeFor[kms.SignatureFormat]():        enumShape(kms.SignatureFormats),
	reflect.TypeFor[kms.EncryptionAlgorithm]():    enumShape(kms.EncryptionAlgorithms),
	reflect.TypeFor[kms.SigningAlgorithm]():       enumShape(kms.SigningAlgorithms),
	reflect.TypeFor[kms.MacAlgorithm]():           {Enum: macAlgorithms},
	reflect.TypeFor[kms.KeyAgreementAlgorithm]():  enumShape(kms.KeyAgreementAlgorithms),
	reflect.TypeFor[kms.EncapsulationAlgorithm](): enumShape(kms.EncapsulationAlgorithms),
	reflect.TypeFor[kms.WrappingAlgorithm]():      enumShape(kms.WrappingAlgorithms),
	reflect.TypeFor[kms.ExpirationModel]():        enumShape(kms.ExpirationModels),
	reflect.TypeFor[kms.ImportType]():             enumShape(kms.ImportTypes),
	reflect.TypeFor[kms.RotationType]():           enumShape(kms.RotationTypes),
	reflect.TypeFor[kms.GrantOperation]():         enumShape(kms.GrantOperations),
	reflect.TypeFor[kms.AccessKeyStatus]():        enumShape(kms.AccessKeyStatuses),
	reflect.TypeFor[kms.Access]():                 enumShape(kms.AccessValues),
	reflect.TypeFor[kms.CustomKeyStoreType]():     enumShape(kms.CustomKeyStoreTypes),
	reflect.TypeFor[kms.XksProxyConnectivity]():   enumShape(kms.XksProxyConnectivities),
	reflect.TypeFor[kms.ConnectionState]():        enumShape(kms.ConnectionStates),

	reflect.TypeFor[kms.Lock](): enumShape([]kms.Lock{kms.LockNow, kms.LockLater, kms.LockConditional}),
	reflect.TypeFor[ceremony.Kind](): enumShape([]ceremony.Kind{ceremony.KindRekey, ceremony.KindRekeyFinish,
		ceremony.KindRootAccessKey, ceremony.KindAutoUnsealAdd, ceremony.KindResetKeyPolicy, ceremony.KindRestore,
		ceremony.KindMerge, ceremony.KindFailover, ceremony.KindRejoin}),
}

// macAlgorithms has the values of kms.MacAlgorithms in the order in which AWS KMS lists them in a validation error.
var macAlgorithms = []string{"HMAC_SHA_384", "HMAC_SHA_256", "HMAC_SHA_224", "HMAC_SHA_512"}

func enumShape[T ~string](all []T) *Shape {
	s := &Shape{}
	for _, w := range all {
		s.Enum = append(s.Enum, string(w))
	}
	return s
}

// EnumValues returns the allowed values of type t, or nil if t is not an enumeration.
func EnumValues(t reflect.Type) []string {
	if s := enumerations[t]; s != nil {
		return s.Enum
	}
	return nil
}

// TagEnumValues returns the name of the shape in a field's tag, and the values that the shape allows. The values are
// nil if the shape is not an enumeration.
func TagEnumValues(tag reflect.StructTag) (shape string, words []string) {
	is := tag.Get("is")
	shape = is[strings.LastIndexByte(is, ',')+1:]
	if s := shapes[shape]; s != nil {
		words = s.Enum
	}
	return shape, words
}

// LimitsOf returns the minimum and maximum length or value that a field's tag allows. The maximum is 0 if the shape has
// no upper limit.
func LimitsOf(tag reflect.StructTag) (least, most int) {
	is := tag.Get("is")
	if s := shapes[is[strings.LastIndexByte(is, ',')+1:]]; s != nil {
		return s.Min, s.Max
	}
	return 0, 0
}

// MaxSecretDepth is the maximum JSON nesting depth of a secret's value. The limit exists because JSON libraries reject
// deep nesting, and a response wraps the value in further levels.
const MaxSecretDepth = 64
