package validate

import (
	"reflect"
	"regexp"
	"strings"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// Shape is what there is to say of a value. Lengths of text are in characters, of blobs in bytes, of lists in members; of
// numbers it is the value.
type Shape struct {
	Least, Most int // Most 0: any number
	Pattern     *Pattern
	Words       []string // nil: any
	Each        string   // the shape of a list's members; "": any
	Secret      bool     // the value is not shown
	Never       bool     // no value is right
	Bytes       bool     // the length of a text is in bytes, not in characters: nobody reads it

	// Says is what the service says that a member must, instead of AWS's words one by one; with a Code it is the whole message.
	Says string
	Code kms.Code
}

// Pattern is a regular expression of a service model, which a whole value has to match.
type Pattern struct {
	model      string
	expression *regexp.Regexp
}

// codePoint is how the models, unlike package regexp, write a code point.
var codePoint = regexp.MustCompile(`\\u([0-9A-F]{4,6})`)

func pattern(model string) *Pattern {
	return &Pattern{model, regexp.MustCompile(`\A(?:` + codePoint.ReplaceAllString(model, `\x{$1}`) + `)\z`)}
}

func (p *Pattern) matches(text string) bool { return p == nil || p.expression.MatchString(text) }

// Named returns a shape. It panics when there is none of the name, which only a mistake in a tag can bring about.
func Named(name string) *Shape {
	s, ok := shapes[name]
	if !ok {
		panic("check: there is no shape " + name)
	}
	return s
}

var (
	document = pattern(`[\u0009\u000A\u000D\u0020-\u00FF]+`)
	name     = pattern(`[\w+=,.@-]+`)
	session  = pattern(`[\w+=,.@-]*`)
	arn      = pattern(`[\u0009\u000A\u000D\u0020-\u007E\u0085\u00A0-\uD7FF\uE000-\uFFFD\u10000-\u10FFFF]+`)
	tagKey   = pattern(`[\p{L}\p{Z}\p{N}_.:/=+\-@]+`)
	keyName  = pattern(`^[a-zA-Z0-9:/_-]+$`)
)

// accountAlias is written without the look-ahead of the model, which package regexp lacks.
var accountAlias = &Pattern{`^[a-z0-9]([a-z0-9]|-(?!-)){1,61}[a-z0-9]$`, regexp.MustCompile(`\A[a-z0-9](-?[a-z0-9])*\z`)}

const constraintText = "Keys and values of a grant constraint have at most 384 characters, keys at least one."

// shapes are those of AWS's service models, by the names that tags have for them. Where a model takes more than the service does
// (page sizes, the waiting period), it is what the API reference says.
var shapes = map[string]*Shape{
	"Nothing": {Never: true},
	"Policy":  {Least: 1, Most: 131072, Pattern: document},
	"Note":    {Most: 1000},

	// Key shares: a set has at most 32, of 99 characters each.
	"KeyShares": {Least: 1, Most: 32, Each: "KeyShare"},
	"KeyShare":  {Least: 1, Most: 256, Secret: true},

	// Public keys of their holders: a post-quantum one of age has 1,959 characters.
	"Recipients":   {Least: 1, Most: 32, Each: "RecipientKey"},
	"RecipientKey": {Least: 1, Most: 4096},

	"Items": {Least: 1, Most: 500}, // of a batch

	// Names of providers' keys that unseal.
	"AutoUnsealKey": {Least: 1, Most: 1024},

	// Secrets.
	"SecretName":     {Least: 1, Most: 512, Bytes: true},
	"SecretPrefix":   {Most: 512, Bytes: true},
	"SecretValue":    {Least: 2, Most: 32 << 10, Secret: true},
	"SecretVersion":  {Most: 1<<31 - 1},
	"SecretVersions": {Most: 250},
	"Delimiter":      {Words: []string{"/"}},

	// Keys that are moved from Vault.
	"VaultVersion": {Least: 1, Most: 1 << 30},
	"VaultCipher":  {Words: []string{kms.VaultAES128, kms.VaultAES256, kms.VaultChaCha, kms.VaultXChaCha}},
	"VaultKDF":     {Words: []string{kms.VaultHKDF, kms.VaultCounterKDF}},

	// AWS KMS, and the tagging API.
	"Key":       {Least: 1, Most: 2048},
	"KeyID":     {Least: 1, Most: 2048}, // no alias
	"Alias":     {Least: 1, Most: 256, Pattern: keyName},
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
	"GrantName": {Least: 1, Most: 256, Pattern: keyName,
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
	"KeyPairSpec":     words(kms.DataKeyPairSpecs),
	"WrappingKeySpec": words(kms.WrappingKeySpecs),
	"Materials":       {Words: []string{"ALL_KEY_MATERIAL", "ROTATIONS_ONLY"}},
	"DryRunModifiers": {Each: "DryRunModifier"},
	"DryRunModifier":  {Words: []string{"IGNORE_CIPHERTEXT"}},
	"RecipientCipher": {Words: []string{"RSAES_OAEP_SHA_256"}},

	// Its key stores outside the cluster.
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
	"UserName":         {Least: 1, Most: 64, Pattern: name},
	"AccountAlias":     {Least: 3, Most: 63, Pattern: accountAlias},
	"GroupName":        {Least: 1, Most: 128, Pattern: name},
	"RoleName":         {Least: 1, Most: 64, Pattern: name},
	"PolicyName":       {Least: 1, Most: 128, Pattern: name},
	"Path":             {Least: 1, Most: 512, Pattern: pattern(`(\u002F)|(\u002F[\u0021-\u007E]+\u002F)`)},
	"PathPrefix":       {Least: 1, Most: 512, Pattern: pattern(`\u002F[\u0021-\u007F]*`)},
	"ARN":              {Least: 20, Most: 2048, Pattern: arn},
	"RoleDescription":  {Most: 1000, Pattern: pattern(`[\u0009\u000A\u000D\u0020-\u007E\u00A1-\u00FF]*`)},
	"RoleDuration":     {Least: 3600, Most: 43200},
	"Tags":             {Most: 50},
	"IdentityTagKeys":  {Most: 50, Each: "IdentityTagKey"},
	"IdentityTagKey":   {Least: 1, Most: 128, Pattern: tagKey},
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
	"SessionName": {Least: 2, Most: 64, Pattern: session, Says: `satisfy regular expression pattern: [\w+=,.@-]* and have 2 to 64 characters`},
	"ExternalID": {Least: 2, Most: 1224, Pattern: pattern(`[\w+=,.@:\/-]*`),
		Says: `satisfy regular expression pattern: [\w+=,.@:\/-]* and have 2 to 1224 characters`},
	"SessionDuration":  {Least: 900, Most: 43200},
	"OwnDuration":      {Least: 900, Most: 129600},
	"SessionPolicies":  {Most: 10},
	"SessionPolicy":    {Least: 1, Pattern: document},
	"WebSessionPolicy": {Least: 1, Most: 2048, Pattern: document},
	"WebIdentityToken": {Least: 4, Most: 20000},

	// What the service says by itself.
	"Account":          {Pattern: pattern(`[0-9]{12}`), Code: kms.CodeValidation, Says: "An account id has 12 digits."},
	"AccountName":      {Most: 256},
	"AccessKey":        {Pattern: pattern(`[a-zA-Z0-9]{20}`), Says: "have 20 letters and digits"},
	"PolicyAction":     {Most: 128, Pattern: pattern(`[a-zA-Z0-9]+:[a-zA-Z0-9:]+`), Says: "be a policy action such as kms:Encrypt"},
	"Token":            {Least: 1, Most: 20000, Bytes: true},
	"Reference":        {Least: 1, Most: 2048, Bytes: true},
	"AnchorName":       {Least: 1, Most: 128, Pattern: name},
	"ThumbprintList":   {Most: 5, Each: "Digest"},
	"Digest":           {Pattern: pattern(`[0-9a-fA-F]{40}`), Says: "have 40 hexadecimal digits"},
	"Grant":            {Pattern: pattern(`[0-9a-f]{64}`), Code: kms.CodeInvalidGrantID, Says: "A grant id has 64 lower-case hexadecimal digits."},
	"GrantOperations":  {Least: 1, Most: len(kms.GrantOperations)},
	"StoreText":        {Most: 256}, // what exactly AWS KMS takes is for the door of its clients to say: what is right is refused all the same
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
		Says: "What a release may destroy is named by the list of an earlier answer: 32 hexadecimal digits."},
	"MergedNames":   {Most: 1000, Each: "MergedName"},
	"MergedName":    {Least: 1, Most: 2048},
	"PreviousState": {Least: 1, Most: 255},
	"RevivedList": {Pattern: pattern(`[0-9a-f]{32}`), Code: kms.CodeValidation,
		Says: "What a restore may bring back is named by the list of an earlier answer: 32 hexadecimal digits in lower case."},
	"KeyFingerprint": {Pattern: pattern(`SHA256:[0-9a-fA-F]{64}`), Code: kms.CodeValidation,
		Says: "The fingerprint of a certificate's key is SHA256: and 64 hexadecimal digits, as the refused node and its status name it."},
}

// structures is for lists of structures, of which no model says how long they may be. AWS KMS takes none as long.
var structures = &Shape{Most: 200}

// enumerations are the words that the types of package kms have. What this release refuses is among them: AWS's clients know it.
var enumerations = map[reflect.Type]*Shape{
	reflect.TypeFor[kms.KeySpec]():           words(kms.KeySpecs),
	reflect.TypeFor[kms.KeyUsage]():          words(kms.KeyUsages),
	reflect.TypeFor[kms.KeyState]():          words(kms.KeyStates),
	reflect.TypeFor[ceremony.KeyringState](): words([]ceremony.KeyringState{ceremony.KeyringPresent, ceremony.KeyringReplaced, ceremony.KeyringGone}),
	reflect.TypeFor[ceremony.CopyKind](): words([]ceremony.CopyKind{ceremony.CopyLog, ceremony.CopySnapshots,
		ceremony.CopyBackups,
		ceremony.CopyPreviousState}),
	reflect.TypeFor[ceremony.AutoUnseal]():        words(ceremony.AutoUnsealStates),
	reflect.TypeFor[kms.KeyManager]():             words([]kms.KeyManager{kms.ManagerCustomer, kms.ManagerAWS}),
	reflect.TypeFor[kms.Origin]():                 words(kms.Origins),
	reflect.TypeFor[kms.DataKeySpec]():            words(kms.DataKeySpecs),
	reflect.TypeFor[kms.MessageType]():            words(kms.MessageTypes),
	reflect.TypeFor[kms.SignatureFormat]():        words(kms.SignatureFormats),
	reflect.TypeFor[kms.EncryptionAlgorithm]():    words(kms.EncryptionAlgorithms),
	reflect.TypeFor[kms.SigningAlgorithm]():       words(kms.SigningAlgorithms),
	reflect.TypeFor[kms.MacAlgorithm]():           words(kms.MacAlgorithms),
	reflect.TypeFor[kms.KeyAgreementAlgorithm]():  words(kms.KeyAgreementAlgorithms),
	reflect.TypeFor[kms.EncapsulationAlgorithm](): words(kms.EncapsulationAlgorithms),
	reflect.TypeFor[kms.WrappingAlgorithm]():      words(kms.WrappingAlgorithms),
	reflect.TypeFor[kms.ExpirationModel]():        words(kms.ExpirationModels),
	reflect.TypeFor[kms.ImportType]():             words(kms.ImportTypes),
	reflect.TypeFor[kms.RotationType]():           words(kms.RotationTypes),
	reflect.TypeFor[kms.GrantOperation]():         words(kms.GrantOperations),
	reflect.TypeFor[kms.AccessKeyStatus]():        words(kms.AccessKeyStatuses),
	reflect.TypeFor[kms.CustomKeyStoreType]():     words(kms.CustomKeyStoreTypes),
	reflect.TypeFor[kms.XksProxyConnectivity]():   words(kms.XksProxyConnectivities),
	reflect.TypeFor[kms.ConnectionState]():        words(kms.ConnectionStates),

	reflect.TypeFor[kms.Lock](): words([]kms.Lock{kms.LockNow, kms.LockLater, kms.LockConditional}),
	reflect.TypeFor[ceremony.Kind](): words([]ceremony.Kind{ceremony.KindRekey, ceremony.KindRekeyFinish,
		ceremony.KindRootAccessKey, ceremony.KindAutoUnsealAdd, ceremony.KindResetKeyPolicy, ceremony.KindRestore,
		ceremony.KindMerge}),
}

func words[T ~string](all []T) *Shape {
	s := &Shape{}
	for _, w := range all {
		s.Words = append(s.Words, string(w))
	}
	return s
}

// Words returns the words that a type has, nil when it has any.
func Words(t reflect.Type) []string {
	if s := enumerations[t]; s != nil {
		return s.Words
	}
	return nil
}

// WordsOf returns the words that the shape of a member has, with its name, nil when it has any.
func WordsOf(tag reflect.StructTag) (shape string, words []string) {
	is := tag.Get("is")
	shape = is[strings.LastIndexByte(is, ',')+1:]
	if s := shapes[shape]; s != nil {
		words = s.Words
	}
	return shape, words
}

// LimitsOf returns how long or large a member is at least and at most; most is 0 where the shape says nothing.
func LimitsOf(tag reflect.StructTag) (least, most int) {
	is := tag.Get("is")
	if s := shapes[is[strings.LastIndexByte(is, ',')+1:]]; s != nil {
		return s.Least, s.Most
	}
	return 0, 0
}
