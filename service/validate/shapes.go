package validate

import (
	"reflect"
	"regexp"
	"strings"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// Shape is a set of constraints on a value. Least and Most bound the characters of a string, the bytes of a blob, the
// elements of a list, or the value of a number.
type Shape struct {
	Least, Most int // a Most of 0 means no upper limit
	Pattern     *Pattern
	Words       []string // allowed values; nil allows any value
	Each        string   // name of the shape of a list's elements; "" allows any value
	Secret      bool     // the value is left out of error messages
	Never       bool     // no value is allowed
	Bytes       bool     // String length is counted in bytes, not characters, for text that is not meant for people.

	// Says, if set, replaces the text of the violated constraint in the errors of Refuse, Number and Length. It
	// completes the phrase "Member must ...". If Code is also set, Says is the whole message of an error with that
	// code.
	Says string
	Code kms.Code
}

// Pattern is a regular expression from an AWS service model. The whole value must match it.
type Pattern struct {
	model      string
	expression *regexp.Regexp
}

// codePoint matches the \uXXXX escapes of the service models, which package regexp does not support.
var codePoint = regexp.MustCompile(`\\u([0-9A-F]{4,6})`)

func pattern(model string) *Pattern {
	return &Pattern{model, regexp.MustCompile(`\A(?:` + codePoint.ReplaceAllString(model, `\x{$1}`) + `)\z`)}
}

func (p *Pattern) matches(text string) bool { return p == nil || p.expression.MatchString(text) }

// Named returns the shape with the given name. It panics if there is no such shape, which only a mistake in a tag can
// cause.
func Named(name string) *Shape {
	s, ok := shapes[name]
	if !ok {
		panic("check: there is no shape " + name)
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

// accountAlias is the pattern for an account alias. Error messages show AWS's expression. Matching uses an equivalent
// expression without the look-ahead, which package regexp does not support.
var accountAlias = &Pattern{`^[a-z0-9]([a-z0-9]|-(?!-)){1,61}[a-z0-9]$`, regexp.MustCompile(`\A[a-z0-9](-?[a-z0-9])*\z`)}

const constraintText = "Keys and values of a grant constraint have at most 384 characters, keys at least one."

// shapes maps the names used in tags to the constraints of AWS's service models. Some models allow more than AWS really
// accepts, for example for page sizes and the waiting period of a deletion. Those limits come from AWS's API reference.
var shapes = map[string]*Shape{
	"Nothing": {Never: true},
	"Policy":  {Least: 1, Most: 131072, Pattern: documentPattern},
	"Note":    {Most: 1000},

	// A set has at most 32 key shares, of 99 characters each.
	"KeyShares": {Least: 1, Most: 32, Each: "KeyShare"},
	"KeyShare":  {Least: 1, Most: 256, Secret: true},

	// Recipients are the public keys of the share holders. A post-quantum age key has 1,959 characters.
	"Recipients":   {Least: 1, Most: 32, Each: "RecipientKey"},
	"RecipientKey": {Least: 1, Most: 4096},

	"Items": {Least: 1, Most: 500}, // items of a batch

	// The name of a provider's auto-unseal key.
	"AutoUnsealKey": {Least: 1, Most: 1024},

	// Secrets.
	"SecretName":     {Least: 1, Most: 512, Bytes: true},
	"SecretPrefix":   {Most: 512, Bytes: true},
	"SecretValue":    {Least: 2, Most: 32 << 10, Secret: true},
	"SecretVersion":  {Most: 1<<31 - 1},
	"SecretVersions": {Most: 250},
	"Delimiter":      {Words: []string{"/"}},

	// Keys migrated from Vault.
	"VaultVersion": {Least: 1, Most: 1 << 30},
	"VaultCipher":  {Words: []string{kms.VaultAES128, kms.VaultAES256, kms.VaultChaCha, kms.VaultXChaCha}},
	"VaultKDF":     {Words: []string{kms.VaultHKDF, kms.VaultCounterKDF}},

	// AWS KMS, and the tagging API.
	"Key":       {Least: 1, Most: 2048},
	"KeyID":     {Least: 1, Most: 2048}, // does not accept an alias
	"Alias":     {Least: 1, Most: 256, Pattern: keyNamePattern},
	"Plaintext": {Least: 1, Most: 4096, Secret: true},
	"Message":   {Least: 1, Most: 4096, Secret: true},
	"Signed": {Least: 1, Most: 4096, Secret: true,
		Says: "have 1 to 4096 bytes. Of a longer message send the digest, made with the hash of the signing algorithm, and message_type DIGEST; for ML-DSA its mu and EXTERNAL_MU"},
	"Blob":          {Least: 1, Most: 6144, Secret: true},
	"PublicKey":     {Least: 1, Most: 8192, Secret: true},
	"Attestation":   {Least: 1, Most: 262144, Secret: true},
	"KeyPolicyName": {Least: 1, Most: 128, Pattern: pattern(`[\w]+`)},
	"Description":   {Most: 8192},
	"Search":        {Most: 256},
	"Principal":     {Least: 1, Most: 256, Pattern: pattern(`^[\w+=,.@:/-]+$`)},
	"GrantName": {Least: 1, Most: 256, Pattern: keyNamePattern,
		Says: "satisfy regular expression pattern: ^[a-zA-Z0-9:/_-]+$ and have length less than or equal to 256"},
	"GrantID":       {Least: 1, Most: 128},
	"GrantTokens":   {Most: 10, Each: "GrantToken"},
	"GrantToken":    {Least: 1, Most: 8192, Bytes: true, Secret: true},
	"TagKeys":       {Each: "TagKey"},
	"TagKey":        {Least: 1, Most: 128},
	"TagValues":     {Each: "TagValue"},
	"TagValue":      {Most: 256},
	"Marker":        {Least: 1, Most: 1024, Pattern: pattern(`[\u0020-\u00FF]*`)},
	"Page1000":      {Least: 1, Most: 1000},
	"Page100":       {Least: 1, Most: 100},
	"Page50":        {Least: 1, Most: 50},
	"PageToken":     {Most: 2048},
	"PageOfTags":    {Least: 100, Most: 500},
	"ARNs":          {Least: 1, Most: 100},
	"NumberOfBytes": {Least: 1, Most: 1024},
	"Window":        {Least: 7, Most: 30},
	"Rotation":      {Least: 90, Most: 2560},
	"Material":      {Least: 64, Most: 64, Pattern: pattern(`^[a-f0-9]+$`), Says: "satisfy regular expression pattern: ^[a-f0-9]{64}$"},
	"MaterialNote": {Most: 256, Pattern: pattern(`^[a-zA-Z0-9:/_\s.-]*$`),
		Says: `satisfy regular expression pattern: ^[a-zA-Z0-9:/_\s.-]+$ and have length less than or equal to 256`},
	"Region":          {Least: 1, Most: 32, Pattern: pattern(`^([a-z]+-){2,3}\d+$`)},
	"KeyPairSpec":     enumShape(kms.DataKeyPairSpecs),
	"WrappingKeySpec": enumShape(kms.WrappingKeySpecs),
	"Materials":       {Words: []string{"ALL_KEY_MATERIAL", "ROTATIONS_ONLY"}},
	"DryRunModifiers": {Each: "DryRunModifier"},
	"DryRunModifier":  {Words: []string{"IGNORE_CIPHERTEXT"}},
	"RecipientCipher": {Words: []string{"RSAES_OAEP_SHA_256"}},

	// AWS KMS custom key stores, which are outside the cluster.
	"StoreID":       {Least: 1, Most: 64},
	"StoreName":     {Least: 1, Most: 256},
	"HsmCluster":    {Least: 19, Most: 24, Pattern: pattern(`cluster-[2-7a-zA-Z]{11,16}`)},
	"TrustAnchor":   {Least: 1, Most: 5000},
	"StorePassword": {Least: 7, Most: 32, Secret: true},
	"XksKey":        {Least: 1, Most: 128, Pattern: pattern(`^[a-zA-Z0-9-_.]+$`)},
	"XksEndpoint":   {Least: 10, Most: 128, Pattern: pattern(`^https://[a-zA-Z0-9.-]+$`)},
	"XksPath":       {Least: 10, Most: 128, Pattern: pattern(`^(/[a-zA-Z0-9\/_-]+/kms/xks/v\d{1,2})$|^(/kms/xks/v\d{1,2})$`)},
	"XksVpc":        {Least: 20, Most: 64, Pattern: pattern(`^(com|eu)\.amazonaws\.vpce\.([a-z]+-){2,3}\d+\.vpce-svc-[0-9a-z]+$`)},
	"XksVpcOwner":   {Least: 12, Most: 12, Pattern: pattern(`[0-9]{12}`)},
	"XksAccessKey":  {Least: 20, Most: 30, Pattern: pattern(`^[A-Z2-7]+$`), Secret: true},
	"XksSecret":     {Least: 43, Most: 64, Pattern: pattern(`^[a-zA-Z0-9\/+=]+$`), Secret: true},

	// IAM.
	"UserName":         {Least: 1, Most: 64, Pattern: namePattern},
	"AccountAlias":     {Least: 3, Most: 63, Pattern: accountAlias},
	"GroupName":        {Least: 1, Most: 128, Pattern: namePattern},
	"RoleName":         {Least: 1, Most: 64, Pattern: namePattern},
	"PolicyName":       {Least: 1, Most: 128, Pattern: namePattern},
	"Path":             {Least: 1, Most: 512, Pattern: pattern(`(\u002F)|(\u002F[\u0021-\u007E]+\u002F)`)},
	"PathPrefix":       {Least: 1, Most: 512, Pattern: pattern(`\u002F[\u0021-\u007F]*`)},
	"ARN":              {Least: 20, Most: 2048, Pattern: arnPattern},
	"RoleDescription":  {Most: 1000, Pattern: pattern(`[\u0009\u000A\u000D\u0020-\u007E\u00A1-\u00FF]*`)},
	"RoleDuration":     {Least: 3600, Most: 43200},
	"Tags":             {Most: 50},
	"IdentityTagKeys":  {Most: 50, Each: "IdentityTagKey"},
	"IdentityTagKey":   {Least: 1, Most: 128, Pattern: tagKeyPattern},
	"IdentityTagValue": {Most: 256, Pattern: pattern(`[\p{L}\p{Z}\p{N}_.:/=+\-@]*`)},
	"IdentityMarker":   {Least: 1, Most: 320, Pattern: pattern(`[\u0020-\u00FF]+`)},
	"AccessKeyID":      {Least: 16, Most: 128, Pattern: pattern(`[\w]+`)},
	"AccessKeyStatus":  {Words: []string{"Active", "Inactive", "Expired"}},
	"PolicyVersion":    {Pattern: pattern(`v[1-9][0-9]*(\.[A-Za-z0-9-]*)?`)},
	"PolicyScope":      {Words: []string{"All", "AWS", "Local"}},
	"PolicyUsage":      {Words: []string{"PermissionsPolicy", "PermissionsBoundary"}},
	"EntityFilter":     {Words: []string{"User", "Role", "Group", "LocalManagedPolicy", "AWSManagedPolicy"}},
	"AssignmentStatus": {Words: []string{"Assigned", "Unassigned", "Any"}},
	"IssuerURL":        {Least: 1, Most: 255},
	"Audiences":        {Each: "Audience"},
	"Audience":         {Least: 1, Most: 255},
	"Thumbprints":      {Each: "Thumbprint"},
	"Thumbprint":       {Least: 40, Most: 40},
	"Actions":          {Least: 1, Most: 100, Each: "Action"},
	"Action":           {Least: 3, Most: 128},
	"Resources":        {Each: "Resource"},
	"Resource":         {Least: 1, Most: 2048},
	"ContextEntries":   {Most: 100},
	"ContextKey":       {Least: 5, Most: 256},
	"ContextType": {Words: []string{"string", "stringList", "numeric", "numericList", "boolean", "booleanList", "ip", "ipList", "binary", "binaryList",
		"date", "dateList"}},

	// STS.
	"SessionName": {Least: 2, Most: 64, Pattern: sessionPattern,
		Says: `satisfy regular expression pattern: [\w+=,.@-]* and have 2 to 64 characters`},
	"ExternalID": {Least: 2, Most: 1224, Pattern: pattern(`[\w+=,.@:\/-]*`),
		Says: `satisfy regular expression pattern: [\w+=,.@:\/-]* and have 2 to 1224 characters`},
	"SessionDuration":  {Least: 900, Most: 43200},
	"OwnDuration":      {Least: 900, Most: 129600},
	"SessionPolicies":  {Most: 10},
	"SessionPolicy":    {Least: 1, Pattern: documentPattern},
	"WebSessionPolicy": {Least: 1, Most: 2048, Pattern: documentPattern},
	"WebIdentityToken": {Least: 4, Most: 20000},

	// Shapes that Lockstep's own service defines.
	"Account":         {Pattern: pattern(`[0-9]{12}`), Code: kms.CodeValidation, Says: "An account id has 12 digits."},
	"AccountName":     {Most: 256},
	"AccessKey":       {Pattern: pattern(`[a-zA-Z0-9]{20}`), Says: "have 20 letters and digits"},
	"PolicyAction":    {Most: 128, Pattern: pattern(`[a-zA-Z0-9]+:[a-zA-Z0-9:]+`), Says: "be a policy action such as kms:Encrypt"},
	"Token":           {Least: 1, Most: 20000, Bytes: true},
	"Reference":       {Least: 1, Most: 2048, Bytes: true},
	"AnchorName":      {Least: 1, Most: 128, Pattern: namePattern},
	"ThumbprintList":  {Most: 5, Each: "Digest"},
	"Digest":          {Pattern: pattern(`[0-9a-fA-F]{40}`), Says: "have 40 hexadecimal digits"},
	"Grant":           {Pattern: pattern(`[0-9a-f]{64}`), Code: kms.CodeInvalidGrantID, Says: "A grant id has 64 lower-case hexadecimal digits."},
	"GrantOperations": {Least: 1, Most: len(kms.GrantOperations)},
	// StoreText is for the fields of custom key store requests. A rough limit is enough, because the service does not
	// support those requests. The AWS KMS door checks AWS's exact constraints.
	"StoreText":        {Most: 256},
	"TagFilters":       {Most: 50},
	"FilterValues":     {Most: 20},
	"ResourceTypes":    {Most: 100},
	"ResourceARNs":     {Most: 100},
	"ResourceARN":      {Least: 1, Most: 1011, Bytes: true},
	"Filter":           {Least: 1, Most: 2048, Bytes: true},
	"Mappings":         {Least: 1, Most: 50},
	"MappingText":      {Most: 255},
	"SimulatedContext": {Most: 100, Says: "have at most 100 condition keys"},
	"ConstraintPairs":  {Most: 8, Code: kms.CodeValidation, Says: "A grant constraint has at most 8 pairs."},
	"ConstraintKey":    {Least: 1, Most: 384, Code: kms.CodeValidation, Says: constraintText},
	"ConstraintValue":  {Most: 384, Code: kms.CodeValidation, Says: constraintText},
	"NodeName": {Pattern: pattern(`[a-z0-9]([a-z0-9.-]{0,61}[a-z0-9])?`), Code: kms.CodeValidation,
		Says: "A node name has 1 to 63 characters of a-z, 0-9, '.' and '-', and begins and ends with a letter or digit."},
	"StageID": {Pattern: pattern(`[0-9a-f]{32}`), Code: kms.CodeValidation,
		Says: "A stage is named by 32 hexadecimal digits in lower case."},
	"HeldList": {Pattern: pattern(`[0-9a-f]{32}`), Code: kms.CodeValidation,
		Says: "To confirm what a release may destroy, give the list id from an earlier response: 32 hexadecimal " +
			"digits."},
	"MergedNames":   {Most: 1000, Each: "MergedName"},
	"MergedName":    {Least: 1, Most: 2048},
	"PreviousState": {Least: 1, Most: 255},
	"RevivedList": {Pattern: pattern(`[0-9a-f]{32}`), Code: kms.CodeValidation,
		Says: "To confirm what a restore may bring back, give the list id from an earlier response: 32 hexadecimal " +
			"digits in lower case."},
	"KeyFingerprint": {Pattern: pattern(`SHA256:[0-9a-fA-F]{64}`), Code: kms.CodeValidation,
		Says: "The fingerprint of a certificate's key is SHA256: and 64 hexadecimal digits, as the refused node and its status name it."},
}

// structListShape limits lists of structs for which no model gives a maximum length. AWS KMS accepts no list this long.
var structListShape = &Shape{Most: 200}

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
		ceremony.CopyPreviousState}),
	reflect.TypeFor[ceremony.AutoUnseal]():        enumShape(ceremony.AutoUnsealStates),
	reflect.TypeFor[kms.KeyManager]():             enumShape([]kms.KeyManager{kms.ManagerCustomer, kms.ManagerAWS}),
	reflect.TypeFor[kms.Origin]():                 enumShape(kms.Origins),
	reflect.TypeFor[kms.DataKeySpec]():            enumShape(kms.DataKeySpecs),
	reflect.TypeFor[kms.MessageType]():            enumShape(kms.MessageTypes),
	reflect.TypeFor[kms.SignatureFormat]():        enumShape(kms.SignatureFormats),
	reflect.TypeFor[kms.EncryptionAlgorithm]():    enumShape(kms.EncryptionAlgorithms),
	reflect.TypeFor[kms.SigningAlgorithm]():       enumShape(kms.SigningAlgorithms),
	reflect.TypeFor[kms.MacAlgorithm]():           enumShape(kms.MacAlgorithms),
	reflect.TypeFor[kms.KeyAgreementAlgorithm]():  enumShape(kms.KeyAgreementAlgorithms),
	reflect.TypeFor[kms.EncapsulationAlgorithm](): enumShape(kms.EncapsulationAlgorithms),
	reflect.TypeFor[kms.WrappingAlgorithm]():      enumShape(kms.WrappingAlgorithms),
	reflect.TypeFor[kms.ExpirationModel]():        enumShape(kms.ExpirationModels),
	reflect.TypeFor[kms.ImportType]():             enumShape(kms.ImportTypes),
	reflect.TypeFor[kms.RotationType]():           enumShape(kms.RotationTypes),
	reflect.TypeFor[kms.GrantOperation]():         enumShape(kms.GrantOperations),
	reflect.TypeFor[kms.AccessKeyStatus]():        enumShape(kms.AccessKeyStatuses),
	reflect.TypeFor[kms.CustomKeyStoreType]():     enumShape(kms.CustomKeyStoreTypes),
	reflect.TypeFor[kms.XksProxyConnectivity]():   enumShape(kms.XksProxyConnectivities),
	reflect.TypeFor[kms.ConnectionState]():        enumShape(kms.ConnectionStates),

	reflect.TypeFor[kms.Lock](): enumShape([]kms.Lock{kms.LockNow, kms.LockLater, kms.LockConditional}),
	reflect.TypeFor[ceremony.Kind](): enumShape([]ceremony.Kind{ceremony.KindRekey, ceremony.KindRekeyFinish,
		ceremony.KindRootAccessKey, ceremony.KindAutoUnsealAdd, ceremony.KindResetKeyPolicy, ceremony.KindRestore,
		ceremony.KindMerge}),
}

func enumShape[T ~string](all []T) *Shape {
	s := &Shape{}
	for _, w := range all {
		s.Words = append(s.Words, string(w))
	}
	return s
}

// EnumValues returns the allowed values of type t, or nil if t is not an enumeration.
func EnumValues(t reflect.Type) []string {
	if s := enumerations[t]; s != nil {
		return s.Words
	}
	return nil
}

// TagEnumValues returns the name of the shape in a field's tag, and the values that the shape allows. words is nil if
// the shape is not an enumeration.
func TagEnumValues(tag reflect.StructTag) (shape string, words []string) {
	is := tag.Get("is")
	shape = is[strings.LastIndexByte(is, ',')+1:]
	if s := shapes[shape]; s != nil {
		words = s.Words
	}
	return shape, words
}

// LimitsOf returns the minimum and maximum length or value that a field's tag allows. most is 0 if the shape has no
// upper limit.
func LimitsOf(tag reflect.StructTag) (least, most int) {
	is := tag.Get("is")
	if s := shapes[is[strings.LastIndexByte(is, ',')+1:]]; s != nil {
		return s.Least, s.Most
	}
	return 0, 0
}
