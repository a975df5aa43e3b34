package console

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

// equivalentCommand is the CLI command and the curl call that do the same as an action on a page. Both are empty if
// they would be too long to show.
type equivalentCommand struct{ Name, Command, Call string }

// commands holds the CLI command template of each operation that pages offer. A word in braces stands for the request
// field of that name. If the field is empty, it is left out together with the flag before it. The form <{Field} sends
// the field to the command's standard input, and --flag=<{Field} also tells the flag so.
var commands = func() map[*kms.Operation]string {
	all := map[*kms.Operation]string{
		kms.OpGetSessionToken:   "get-session-token --duration 1h",
		kms.OpGetClusterStatus:  "operator report",
		kms.OpListOpenItems:     "operator open-item list",
		kms.OpListApprovals:     "approval list",
		kms.OpRekeyStatus:       "operator rekey status",
		kms.OpDestructionStatus: "operator destruction status",
		kms.OpLookupEvents: "audit search --event {EventName} --principal {Principal} --key {KeyID} --error {ErrorCode} --source {SourceIPAddress} " +
			"--account {AccountID} --request-id {RequestID} --event-id {EventID} --since {StartTime} --until " +
			"{EndTime} --read-only={ReadOnly}" +
			" --principal {UserName} --resource {Resource}",

		kms.OpSearchKeys: "key search {Query} --state {KeyState} --key-spec {KeySpec}",
		kms.OpCreateKey: "key create --alias {AliasName} --description {Description} --key-spec {KeySpec} " +
			"--key-usage {KeyUsage} --tag {Tags} --multi-region={MultiRegion} --policy=<{Policy} " +
			"--custom-key-store-id {CustomKeyStoreID} --xks-key-id {XksKeyID}",
		kms.OpDescribeKey:          "key describe {KeyID}",
		kms.OpListAliases:          "alias list --key {KeyID}",
		kms.OpGetKeyLastUsage:      "key last-usage {KeyID}",
		kms.OpListResourceTags:     "key tags list {KeyID}",
		kms.OpGetKeyRotationStatus: "key rotation status {KeyID}",
		kms.OpListKeyRotations:     "key rotation list {KeyID}",
		kms.OpRotateKeyOnDemand:    "key rotate {KeyID}",
		kms.OpDisableKey:           "key disable {KeyID}",
		kms.OpScheduleKeyDeletion:  "key schedule-deletion {KeyID} --days {PendingWindowInDays}",
		kms.OpListGrants:           "grant list {KeyID}",
		kms.OpGetKeyPolicy:         "key policy get {KeyID}",
		kms.OpPutKeyPolicy:         "key policy put {KeyID} <{Policy}",
		kms.OpEnableKey:            "key enable {KeyID}",
		kms.OpCancelKeyDeletion:    "key cancel-deletion {KeyID}",
		kms.OpEnableKeyRotation:    "key rotation enable {KeyID} --period {RotationPeriodInDays}",
		kms.OpDisableKeyRotation:   "key rotation disable {KeyID}",
		kms.OpUpdateKeyDescription: "key update-description {KeyID} {Description}",
		kms.OpCreateAlias:          "alias create {AliasName} {TargetKeyID}",
		kms.OpDeleteAlias:          "alias delete {AliasName}",
		kms.OpTagResource:          "key tags add {KeyID} {Tags}",
		kms.OpUntagResource:        "key tags remove {KeyID} {TagKeys}",
		kms.OpRevokeGrant:          "grant revoke {KeyID} {GrantID}",
		kms.OpGetPublicKey:         "key public-key {KeyID}",
		kms.OpCreateGrant: "grant create {KeyID} --grantee {GranteePrincipal} --operation {Operations} " +
			"--context-subset {Constraints} --retiring {RetiringPrincipal} --name {Name}",

		kms.OpDescribeCustomKeyStores:  "custom-key-store list",
		kms.OpConnectCustomKeyStore:    "custom-key-store connect {CustomKeyStoreID}",
		kms.OpDisconnectCustomKeyStore: "custom-key-store disconnect {CustomKeyStoreID}",
		kms.OpDeleteCustomKeyStore:     "custom-key-store delete {CustomKeyStoreID}",
		kms.OpCreateCustomKeyStore: "custom-key-store create {CustomKeyStoreName} " +
			"--xks-endpoint {XksProxyUriEndpoint} --xks-path {XksProxyUriPath}",
		kms.OpUpdateCustomKeyStore: "custom-key-store update {CustomKeyStoreID} --name {NewCustomKeyStoreName} " +
			"--xks-endpoint {XksProxyUriEndpoint} --xks-path {XksProxyUriPath}",

		kms.OpListSecrets:            "secret list {Prefix}",
		kms.OpDescribeSecret:         "secret describe {Name}",
		kms.OpGetSecret:              "secret get {Name} --version {Version}",
		kms.OpPutSecret:              "secret put {Name} --in " + valueFile + " --key {KeyID} --cas {CAS}",
		kms.OpDeleteSecretVersions:   "secret delete {Name} {Versions}",
		kms.OpUndeleteSecretVersions: "secret undelete {Name} {Versions}",

		kms.OpListObjects:     "kmip list --scope {Scope}",
		kms.OpRestoreObject:   "kmip restore {ObjectID}",
		kms.OpListKMIPClients: "kmip client list",

		kms.OpEncrypt:     "encrypt {KeyID} --algorithm {EncryptionAlgorithm} --context {EncryptionContext} <{Plaintext}",
		kms.OpDecrypt:     "decrypt {CiphertextBlob} --key {KeyID} --algorithm {EncryptionAlgorithm} --context {EncryptionContext}",
		kms.OpSign:        "sign {KeyID} --algorithm {SigningAlgorithm} <{Message}",
		kms.OpVerify:      "verify {KeyID} {Signature} --algorithm {SigningAlgorithm} <{Message}",
		kms.OpGenerateMac: "generate-mac {KeyID} --algorithm {MacAlgorithm} <{Message}",
		kms.OpVerifyMac:   "verify-mac {KeyID} {Mac} --algorithm {MacAlgorithm} <{Message}",

		kms.OpWhoCan:                  "who-can {KeyID} {Action}",
		kms.OpWhoCanAccess:            "who-can {Resource} {Action}",
		kms.OpDescribeAccess:          "access show {Name} --issuer {Issuer}",
		kms.OpSimulatePrincipalPolicy: "policy explain --principal {PrincipalARN} --action {Action} --resource {Resource} --context {Context}",
		kms.OpListAccessKeys:          "access-key list {Name}",
		kms.OpListGroupsForUser:       "user groups {Name}",
		kms.OpCreateRole:              "role create {Name} --trust - <{AssumeRolePolicyDocument}",
		kms.OpUpdateAssumeRolePolicy:  "role trust {Name} <{PolicyDocument}",
		kms.OpListPolicies:            "policy list",
		kms.OpGetPolicy:               "policy get {PolicyARN}",
		kms.OpCreatePolicy:            "policy create {Name} <{PolicyDocument}",
		kms.OpListEntitiesForPolicy:   "policy entities {PolicyARN}",
		kms.OpListPolicyVersions:      "policy version list {PolicyARN}",
		kms.OpGetPolicyVersion:        "policy version get {PolicyARN} {VersionID}",
		kms.OpCreatePolicyVersion:     "policy version create {PolicyARN} --set-default <{PolicyDocument}",
		kms.OpSetDefaultPolicyVersion: "policy version set-default {PolicyARN} {VersionID}",
		kms.OpDeletePolicyVersion:     "policy version delete {PolicyARN} {VersionID}",
		kms.OpCreateUser:              "user create {Name}",
		kms.OpCreateGroup:             "group create {Name}",
		kms.OpAddUserToGroup:          "group add-user {Name} {UserName}",
		kms.OpRemoveUserFromGroup:     "group remove-user {Name} {UserName}",
		kms.OpUpdateAccessKey:         "access-key {Status} {Name} {AccessKeyID}",
		kms.OpCreateAccessKey:         "access-key create {Name}",
		kms.OpDeleteAccessKey:         "access-key delete {Name} {AccessKeyID}",
		kms.OpGetAccessKeyLastUsed:    "access-key last-used {AccessKeyID}",
		kms.OpDeleteUser:              "user delete {Name}",
		kms.OpDeleteGroup:             "group delete {Name}",
	}
	for noun, kind := range identityKinds {
		get, _ := getIdentityRequest(noun, "", "")
		all[get], all[kind.list] = noun+" get {Name}", noun+" list"
		all[kind.listAttached], all[kind.listInline] = noun+" policy attached {Name}", noun+" policy list {Name}"
		all[kind.putInline] = noun + " policy put {Name} {PolicyName} <{PolicyDocument}"
		all[kind.deleteInline] = noun + " policy delete {Name} {PolicyName}"
		all[kind.attach], all[kind.detach] = noun+" policy attach {Name} {PolicyARN}", noun+" policy detach {Name} {PolicyARN}"
	}
	return all
}()

// routes returns the first REST route of each operation. For Decrypt it returns the route that includes a key.
var routes = sync.OnceValue(func() map[*kms.Operation]wire.Route {
	all := map[*kms.Operation]wire.Route{}
	for _, r := range wire.Routes() {
		if _, has := all[r.Operation]; !has || r.Path == "/v1/keys/{key}/decrypt" {
			all[r.Operation] = r
		}
	}
	return all
})

// showEquivalent adds the CLI command and the curl call for an operation to the bottom of the page.
func (v *visit) showEquivalent(op *kms.Operation, request any) {
	if v.isTooLongForCommands() {
		v.Same = append(v.Same, equivalentCommand{Name: op.Name})
		return
	}
	program, curl := "lockstep", v.curl()+` -u "$LOCKSTEP_ACCESS_KEY_ID:$LOCKSTEP_SECRET_ACCESS_KEY"`
	if region := v.Region(); region != v.door.Regions[0] {
		program, curl = "LOCKSTEP_REGION="+text.ShellWord(region)+" "+program,
			curl+" -H "+text.ShellWord(wire.HeaderRegion+": "+region)
	}
	restCall := v.curlCall(curl, routes()[op], request)
	v.Same = append(v.Same, equivalentCommand{op.Name, commandLine(program, commands[op], request), restCall})
}

// SpeaksTLS reports whether the visitor reaches the cluster over TLS.
func (v *visit) SpeaksTLS() bool { return strings.HasPrefix(v.origin(), "https:") }

// curl returns the beginning of every REST call.
func (v *visit) curl() string {
	if v.SpeaksTLS() {
		return `curl --cacert "$LOCKSTEP_CACERT"`
	}
	return "curl"
}

// maxCommandText is how much of the visitor's text a page repeats in its commands. It covers a managed policy of the
// largest size, with its indentation.
const maxCommandText = 16 << 10

// isTooLongForCommands reports whether the visitor has sent more text than the page repeats in its commands. Every
// command repeats the text twice, quoted for the shell and then escaped for HTML. An apostrophe grows to 16 bytes that
// way.
func (v *visit) isTooLongForCommands() bool {
	weight := func(text string) int { return len(text) + 15*strings.Count(text, "'") }
	total := weight(v.q.URL.Path) + weight(v.origin())
	for name, values := range v.form {
		for _, value := range values {
			if name != secretField {
				total += weight(value)
			}
		}
	}
	return total > maxCommandText
}

// showSystemEquivalent is like showEquivalent for a system route, which needs no identity.
func (v *visit) showSystemEquivalent(name, command string, body any) {
	v.Same = append(v.Same, equivalentCommand{name, "lockstep " + command,
		v.curlCall(v.curl(), wire.SystemRoute(name), body)})
}

var placeholder = regexp.MustCompile(` (--[a-z-]+=<|--[a-z-]+[ =]|<|)\{(\w+)\}`)

func commandLine(program, spelling string, request any) string {
	var arguments strings.Builder
	input, dashed := "", false
	rest := placeholder.ReplaceAllStringFunc(" "+spelling, func(found string) string {
		var flags strings.Builder
		m := placeholder.FindStringSubmatch(found)
		for _, value := range fieldArgs(reflect.ValueOf(request).Elem().FieldByName(m[2])) {
			switch flag, piped := strings.CutSuffix(m[1], "<"); {
			case piped:
				if input = "printf %s " + text.ShellWord(value) + " | "; flag != "" {
					flags.WriteString(" " + flag + "-")
				}
			case flag == "":
				arguments.WriteString(" " + text.ShellWord(value))
				dashed = dashed || strings.HasPrefix(value, "-")
			default:
				flags.WriteString(" " + flag + text.ShellWord(value))
			}
		}
		return flags.String()
	})
	if dashed { // Keep an argument that starts with a dash from being parsed as a flag.
		rest += " --"
	}
	return input + program + rest + arguments.String()
}

// fieldArgs returns a request field as command arguments. An empty field gives no arguments, and a map gives one
// argument per entry.
func fieldArgs(field reflect.Value) (all []string) {
	if field.IsZero() {
		return nil
	}
	switch value := reflect.Indirect(field).Interface().(type) {
	case kms.Sensitive: // the text that the visitor typed into this page
		return []string{string(value)}
	case kms.AccessKeyStatus:
		return []string{map[kms.AccessKeyStatus]string{kms.AccessKeyActive: "activate", kms.AccessKeyInactive: "deactivate"}[value]}
	case []string:
		return value
	case []int:
		return strings.Fields(strings.Trim(fmt.Sprint(value), "[]"))
	case []kms.GrantOperation:
		for _, operation := range value {
			all = append(all, string(operation))
		}
	case kms.GrantConstraints:
		return fieldArgs(reflect.ValueOf(value.EncryptionContextSubset))
	case []byte:
		return []string{base64.StdEncoding.EncodeToString(value)}
	case map[string]string:
		for name, one := range value {
			all = append(all, name+"="+one)
		}
	case map[string][]string:
		for name, list := range value {
			all = append(all, name+"="+list[0])
		}
	default:
		return []string{fmt.Sprint(value)}
	}
	slices.Sort(all)
	return all
}

// valueFile is the file from which the equivalent commands read a secret's value. They never contain the value.
const valueFile = "value.json"

// curlCall returns the REST call for a request. The parameter curl is the program with its first arguments.
func (v *visit) curlCall(curl string, route wire.Route, request any) string {
	address, query := route.Path, []string{}
	if fields := reflect.Indirect(reflect.ValueOf(request)); fields.Kind() == reflect.Struct {
		for field, value := range fields.Fields() {
			if name := field.Tag.Get("path"); name != "" {
				address = strings.Replace(address, "{"+name+"}", url.PathEscape(strings.TrimPrefix(value.String(), route.NamePrefix)), 1)
			} else if name := field.Tag.Get("query"); name != "" {
				query = append(query, name, strings.Join(fieldArgs(value), ","))
			}
		}
	}
	address = " " + text.ShellWord(v.origin()+link(address, query...))
	if route.Method == http.MethodGet {
		return curl + address
	}
	curl += " -X " + route.Method + address
	if put, ok := request.(*kms.PutSecretRequest); ok {
		rest, _ := json.Marshal(kms.PutSecretRequest{KeyID: put.KeyID, CAS: put.CAS})
		format := strings.NewReplacer("%", "%%", `\`, `\\`, `"value":null`, `"value":"%s"`).Replace(string(rest))
		return "printf " + text.ShellWord(format) + ` "$(base64 <` + valueFile + ` | tr -d '\n')" | ` + curl + " -d @-"
	}
	body, _ := json.Marshal(request) // Every request type can be marshaled.
	return curl + " -d " + text.ShellWord(string(body))
}
