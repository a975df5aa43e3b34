package policy

import (
	"slices"
	"strings"
)

// Warning is advice about a document that Parse accepts.
type Warning struct {
	Line, Column int // as in SyntaxError
	Statement    int // index of the statement, or -1 for the whole document
	Message      string
}

// Lint returns warnings about likely mistakes in a document, in the order of its text. It checks the names of actions
// only if the vocabulary has some.
func Lint(d *Document, words *Vocabulary) []Warning {
	if d == nil || d.kind == 0 {
		return nil
	}
	l := linter{doc: d, vocabulary: words, knownActions: make([]string, len(words.Actions))}
	for i, action := range words.Actions {
		l.knownActions[i] = strings.ToLower(action.Name)
	}
	root := decode(d.text)
	list := root.field("Statement").value.list()
	for i := range list {
		l.checkStatement(&list[i], i)
	}
	slices.SortStableFunc(l.warnings, func(a, b Warning) int {
		if a.Line != b.Line {
			return a.Line - b.Line
		}
		return a.Column - b.Column
	})
	return l.warnings
}

type linter struct {
	doc            *Document
	vocabulary     *Vocabulary
	knownActions   []string // the actions of the vocabulary, in lower case
	statementIndex int      // index of the current statement
	deny           bool
	warnings       []Warning
}

func (l *linter) warn(offset int, message string) {
	line, column := position(l.doc.text, offset)
	l.warnings = append(l.warnings, Warning{Line: line, Column: column, Statement: l.statementIndex, Message: message})
}

func (l *linter) checkStatement(n *node, index int) {
	l.statementIndex, l.deny = index, l.doc.statements[index].deny
	conditional := false
	if m := n.field("Condition"); m != nil {
		conditional = len(m.value.fields) > 0
	}
	for i := range n.fields {
		m := &n.fields[i]
		switch m.name {
		case "Principal":
			l.checkPrincipal(m, conditional)
		case "NotPrincipal":
			l.warn(m.offset, "NotPrincipal denies every caller with a permissions boundary. It exempts a user or a "+
				"session only when its account and its role are listed too. Instead, use a condition on "+
				"aws:PrincipalArn.")
			l.checkNegatedWildcard(m)
		case "Action":
			l.checkActions(m)
		case "NotAction", "NotResource":
			if !l.deny {
				l.warn(m.offset, m.name+" with Allow also allows anything that is added later: list the allowed "+
					"values instead.")
			}
			l.checkNegatedWildcard(m)
			if m.name == "NotAction" {
				l.checkActions(m)
			}
		case "Resource":
			l.checkResources(m)
		case "Condition":
			l.checkConditions(m)
			l.checkClaims(m, n.field("Principal"))
		}
	}
	if actions, resources := n.field("Action"), n.field("Resource"); actions != nil && resources != nil {
		l.checkActionResources(actions, resources)
	}
}

// checkNegatedWildcard warns about a negated element with the value "*", which excludes everything.
func (l *linter) checkNegatedWildcard(m *jsonField) {
	for _, v := range l.values(m) {
		if v.text == "*" {
			l.warn(v.offset, m.name+" of \"*\" excludes everything: the statement can never apply.")
		}
	}
}

// values returns the strings of an element, including those nested under principal types.
func (l *linter) values(m *jsonField) []node {
	if m.value.kind != '{' {
		return m.value.list()
	}
	var out []node
	for i := range m.value.fields {
		out = append(out, m.value.fields[i].value.list()...)
	}
	return out
}

func (l *linter) checkPrincipal(m *jsonField, conditional bool) {
	if callers := l.values(m); len(m.value.fields) == 1 && m.value.fields[0].name == "Service" &&
		!slices.ContainsFunc(callers, l.canCall) {
		l.warn(callers[0].offset,
			"AWS services do not call Lockstep: the statement can never apply. Specify users, roles or accounts.")
	}
	for _, v := range l.values(m) {
		switch open := l.doc.openTrust(&l.doc.statements[l.statementIndex], v.text); {
		case open != "":
			l.warn(v.offset, open)
		case !l.deny && uniqueID.MatchString(v.text):
			l.warn(v.offset, quote(v.text)+" stands for a deleted user or role, and allows nobody. Remove it, or "+
				"replace it with the ARN of the identity that should have access.")
		case l.deny || conditional:
		case issuerOf(v.text) != "" && l.trustsWholeIssuer(v.text):
			l.warn(v.offset, "Every identity of this issuer can assume the role. Add a condition on "+
				quote(issuerOf(v.text)+":sub")+`. If you intend to allow them all, use StringLike with "*".`)
		case v.text == "*":
			l.warn(v.offset, "Everyone is allowed without a condition: specify the principals, or add a condition "+
				"such as aws:PrincipalAccount.")
		}
	}
}

// trustsWholeIssuer reports whether the current statement, which has no conditions, lets in all tokens of a provider.
func (l *linter) trustsWholeIssuer(provider string) bool {
	check := trustCheck{principal: provider, action: webIdentityAction}
	return !l.doc.hasDeny && check.applies(&l.doc.statements[l.statementIndex])
}

// canCall reports whether a service principal can ever be the caller of a request. The only such service is
// rolesanywhere.amazonaws.com, which stands for client certificates and appears only in trust policies.
func (l *linter) canCall(service node) bool {
	return l.doc.kind == TrustPolicy && service.text == "rolesanywhere.amazonaws.com"
}

func (l *linter) checkActions(m *jsonField) {
	for _, v := range m.value.list() {
		service, _, ok := strings.Cut(strings.ToLower(v.text), ":")
		if !ok {
			continue
		}
		if l.doc.kind == KeyPolicy && service != "kms" {
			l.warn(v.offset, "A key policy applies only to kms actions: "+quote(v.text)+" can never apply.")
			continue
		}
		pattern, _ := compilePattern(strings.ToLower(v.text), syntax{wildcards: true, fold: true})
		ofService := func(action string) bool { return strings.HasPrefix(action, service+":") }
		var e evaluation
		e.begin(nil, nil)
		matches := func(action string) bool { return pattern.match(action, &e) == yes }
		switch {
		case len(l.knownActions) == 0, slices.ContainsFunc(l.knownActions, matches):
		case slices.ContainsFunc(l.knownActions, ofService):
			l.warn(v.offset, quote(v.text)+" matches no known action.")
		default:
			l.warn(v.offset, quote(v.text)+" matches no known action. The services are "+l.services()+".")
		}
	}
}

func (l *linter) services() string {
	names := make([]string, len(l.knownActions))
	for i, action := range l.knownActions {
		names[i], _, _ = strings.Cut(action, ":")
	}
	slices.Sort(names)
	return strings.Join(slices.Compact(names), ", ")
}

func (l *linter) checkResources(m *jsonField) {
	for _, v := range m.value.list() {
		l.checkVariables(&v)
		if namesNoObject(v.text) {
			l.warn(v.offset, quote(v.text)+" can never apply. Write KMIP object ARNs without a region, and end them "+
				"with object/SCOPE/*.")
		}
		if parts := strings.SplitN(v.text, ":", 4); l.doc.kind == KeyPolicy && len(parts) == 4 && parts[2] != "kms" && !strings.ContainsAny(parts[2], "*?") {
			l.warn(v.offset, "The resource of a key policy is the key: "+quote(v.text)+" can never apply.")
		}
	}
}

// namesNoObject reports whether an ARN of KMIP has a region, or ends before the slash after its scope.
func namesNoObject(arn string) bool {
	parts := strings.SplitN(arn, ":", 6)
	if len(parts) < 6 || parts[2] != "kmip" || strings.Contains(arn, "${") {
		return false
	}
	return strings.Trim(parts[3], "*") != "" || !strings.ContainsAny(parts[5], "*?") && strings.Count(parts[5], "/") < 2
}

// checkVariables warns about policy variables that the document's Version does not support, or that no request sets.
func (l *linter) checkVariables(v *node) {
	if strings.Contains(v.text, "${") && !l.doc.allowsVariables {
		l.warn(v.offset, "Policy variables need \"Version\": \"2012-10-17\": this value is compared literally.")
	}
	p, _ := compilePattern(v.text, syntax{variables: l.doc.allowsVariables})
	for _, e := range p.elements {
		if e.kind == variable && e.sub == "" &&
			(keySupportOf(e.name) != presentKey || l.whyNoClaim(e.name, nil) != "") {
			l.warn(v.offset, "No request sets the policy variable "+quote(e.name)+". Check its name.")
		}
	}
}

func (l *linter) checkConditions(m *jsonField) {
	for i := range m.value.fields {
		operator := &m.value.fields[i]
		op, quantified, ifExists, _ := findOperator(operator.name)
		open := false // the operator is ForAllValues, and no Null condition requires its key to be present
		for j := range operator.value.fields {
			key := &operator.value.fields[j]
			switch keySupportOf(key.name) {
			case unknownKey:
				l.warn(key.offset, quote(key.name)+" is not a known condition key: it is absent from every request.")
			case absentKey:
				l.warnAbsentKey(op, quantified, ifExists, key)
			default:
				l.checkImpossibleValues(op, key)
				open = open || quantified == forAll && !requiresKey(&m.value, key.name)
			}
			for _, v := range key.value.list() {
				l.checkVariables(&v)
				if fault := implausibleTime(op.name, key.name, v.text); fault != "" {
					l.warn(v.offset, fault)
				}
			}
		}
		switch {
		case open && l.deny:
			l.warn(operator.offset, "ForAllValues is true when the key is absent: every request without it is denied, too. Add a Null condition of \"false\", or use ForAnyValue.")
		case open:
			l.warn(operator.offset, "ForAllValues is true when the key is absent: add a Null condition of \"false\" to an Allow statement.")
		}
	}
}

// requiresKey reports whether a Null condition requires the named key to be present.
func requiresKey(conditions *node, name string) bool {
	for i := range conditions.fields {
		if !strings.EqualFold(conditions.fields[i].name, "Null") {
			continue
		}
		for _, key := range conditions.fields[i].value.fields {
			if strings.EqualFold(key.name, name) && key.value.list()[0].text == "false" {
				return true
			}
		}
	}
	return false
}

// keySupport says whether requests can carry a condition key.
type keySupport uint8

const (
	presentKey keySupport = iota // some requests have the key
	absentKey                    // AWS defines the key, but Lockstep never sets it
	unknownKey
)

// keySupportOf classifies a condition key of a service in conditionKeys. Others are left to checkClaims, and count
// as present.
func keySupportOf(key string) keySupport {
	name, sub := splitKey(key)
	service, rest, _ := strings.Cut(name, ":")
	switch all := conditionKeys[service]; {
	case strings.HasPrefix(rest, "recipientattestation"):
		return absentKey
	case all == nil || sub != "" || strings.Contains(all[presentKey], " "+rest+" "):
		return presentKey
	case strings.Contains(all[absentKey], " "+rest+" "):
		return absentKey
	}
	return unknownKey
}

// conditionKeys lists the keys of reference_policies_condition-keys.html in the IAM User Guide and of list_kms.html in
// the Service Authorization Reference, by service and keySupport. The names are in lower case and separated by spaces.
// Keys that end in a name of the author's choice, such as aws:PrincipalTag/Team, are left out.
var conditionKeys = map[string][]string{
	"xks": {" awsprincipalarn awssourcevpc awssourcevpce kmskeyarn kmsoperation kmsrequestid kmsviaservice ", ""},
	"iam": {" permissionsboundary policyarn ", ""},
	"kv":  {" viasecret ", ""},
	"sts": {" externalid rolesessionname transitivetagkeys ", " sourceidentity "},

	"vault": {" capability kvversion1 numberedpath path ", ""},
	"aws": {
		" currenttime epochtime federatedprovider multifactorauthpresent principalaccount principalarn principalisawsservice principaltype" +
			" requestedregion resourceaccount securetransport sourcearn sourceip tagkeys tokenissuetime useragent userid username viaawsservice ",
		" assumedroot calledvia calledviaawsmcp calledviafirst calledvialast chatbotsourcearn ec2instancesourceprivateipv4 ec2instancesourcevpc" +
			" ismcpserviceaction multifactorauthage principalorgid principalorgpaths principalservicename principalservicenameslist referer" +
			" resourceorgid resourceorgpaths sourceaccount sourceidentity sourceorgid sourceorgpaths sourcevpc sourcevpcarn sourcevpce" +
			" viaawsmcpservice vpceaccount vpceorgid vpceorgpaths vpcsourceip ",
	},
	"kms": {
		" bypasspolicylockoutsafetycheck calleraccount customermasterkeyspec customermasterkeyusage datakeypairspec encryptionalgorithm" +
			" encryptioncontextkeys expirationmodel grantconstrainttype granteeprincipal grantisforawsresource grantoperations" +
			" keyagreementalgorithm keyorigin keyspec keyusage macalgorithm messagetype multiregion multiregionkeytype primaryregion" +
			" reencryptonsamekey replicaregion requestalias resourcealiases retiringprincipal rotationperiodindays" +
			" schedulekeydeletionpendingwindowindays signingalgorithm trailingdayswithoutkeyusage validto wrappingalgorithm wrappingkeyspec ",
		" grantconstraintsourcearn granteeserviceprincipal retiringserviceprincipal viaservice ",
	},
}
