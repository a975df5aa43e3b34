package policy

import (
	"slices"
	"strconv"
	"strings"
)

// Parse compiles a document. The grammar is that of reference_policies_grammar.html in the IAM User Guide, and for a
// KeyPolicy that of key-policy-overview.html in the KMS Developer Guide. The error is a *SyntaxError. Parse rejects
// documents that exceed the limits in DESIGN.md.
func Parse(kind Kind, text string) (doc *Document, err error) {
	defer func() {
		switch r := recover().(type) {
		case nil:
		case parseError:
			line, column := position(text, r.offset)
			doc, err = nil, &SyntaxError{Line: line, Column: column, Message: r.message}
		default:
			panic(r)
		}
	}()
	c := compiler{kind: kind}
	if kind < KeyPolicy || kind > IdentityPolicy {
		c.fail(0, "The policy type is unknown.")
	}
	if kind == KeyPolicy {
		c.checkCharacters(text)
	}
	root := decode(text)
	doc = &Document{kind: kind, text: text, statements: c.document(&root)}
	doc.allowsVariables = c.allowsVariables
	doc.hasDeny = slices.ContainsFunc(doc.statements, func(s statement) bool { return s.deny })
	return doc, nil
}

// compiler turns nodes into statements. It panics with a parseError, which Parse recovers.
type compiler struct {
	kind            Kind
	allowsVariables bool            // the document's Version supports policy variables
	sids            map[string]bool // statement ids seen so far
	wildcards       int             // number of wildcards seen so far
}

func (c *compiler) fail(offset int, message string) { panic(parseError{offset, message}) }

// quote quotes a piece of the document for a message, truncating it if it is long.
func quote(text string) string {
	const most = 64
	if len(text) > most {
		text = strings.ToValidUTF8(text[:most], "") + "..."
	}
	return strconv.Quote(text)
}

// checkCharacters rejects the characters that AWS KMS does not accept in a key policy (PutKeyPolicy, parameter Policy).
func (c *compiler) checkCharacters(text string) {
	if len(text) > maxText {
		return // decode reports the error.
	}
	for i, r := range text {
		if r > 0xFF || r < ' ' && r != '\t' && r != '\n' && r != '\r' {
			c.fail(i, "A key policy can contain only tab, line feed, carriage return and the characters "+
				"U+0020 to U+00FF.")
		}
	}
}

func (c *compiler) document(root *node) []statement {
	if root.kind != '{' {
		c.fail(root.offset, "A policy document must be a JSON object with the elements Version and Statement.")
	}
	for i := range root.fields {
		switch m := &root.fields[i]; m.name {
		case "Version":
			switch v := c.stringValue(m); v {
			case "2012-10-17":
				c.allowsVariables = true
			case "2008-10-17":
			default:
				c.fail(m.value.offset, quote(v)+" is not a version of the policy language: use \"2012-10-17\".")
			}
		case "Id":
			if c.stringValue(m); c.kind == IdentityPolicy {
				c.fail(m.offset, "An identity policy cannot have an Id: only resource-based policies can.")
			}
		case "Statement":
		default:
			c.fail(m.offset, quote(m.name)+" is not an element of a policy document: the elements are Version, Id and Statement.")
		}
	}
	m := root.field("Statement")
	if m == nil {
		c.fail(root.offset, "The document has no Statement.")
	}
	if m.value.kind != '{' && (m.value.kind != '[' || len(m.value.items) == 0) {
		c.fail(m.value.offset, "Statement must be an object or a list of at least one object.")
	}
	list := m.value.list()
	c.sids = make(map[string]bool, len(list))
	statements := make([]statement, len(list))
	for i := range list {
		statements[i] = c.statement(&list[i])
	}
	return statements
}

// field returns the object's field with the given name, or nil.
func (n *node) field(name string) *jsonField {
	for i := range n.fields {
		if n.fields[i].name == name {
			return &n.fields[i]
		}
	}
	return nil
}

// stringValue returns m's value, which must be a string.
func (c *compiler) stringValue(m *jsonField) string {
	if m.value.kind != '"' {
		c.fail(m.value.offset, m.name+" must be a string.")
	}
	return m.value.text
}

// stringValues returns m's value as a list of at least one string. An empty list is an error, because the statement
// would match no action, or every action if negated.
func (c *compiler) stringValues(m *jsonField) []node {
	list := m.value.list()
	if len(list) == 0 {
		c.fail(m.value.offset, m.name+" is an empty list: specify at least one value or leave the element out.")
	}
	for i := range list {
		if list[i].kind != '"' {
			c.fail(list[i].offset, m.name+" must be a string or a list of strings.")
		}
	}
	return list
}

// statementElements lists the elements of a statement, for error messages.
const statementElements = "Sid, Effect, Principal, NotPrincipal, Action, NotAction, Resource, NotResource and Condition"

func (c *compiler) statement(n *node) statement {
	if n.kind != '{' {
		c.fail(n.offset, "A statement must be an object.")
	}
	var s statement
	for i := range n.fields {
		switch m := &n.fields[i]; m.name {
		case "Sid":
			s.sid = c.sid(m)
		case "Effect":
			s.deny = c.effect(m)
		case "Principal", "NotPrincipal", "Action", "NotAction", "Resource", "NotResource", "Condition":
		default:
			c.fail(m.offset, quote(m.name)+" is not an element of a statement: the elements are "+statementElements+".")
		}
	}
	if n.field("Effect") == nil {
		c.fail(n.offset, "The statement has no Effect: set it to \"Allow\" or \"Deny\".")
	}
	c.principalElement(&s, n)
	if m, not := c.elementOrNegation(n, "Action", "NotAction"); m != nil {
		s.notAction = not
		for _, v := range c.stringValues(m) {
			s.actions = append(s.actions, c.action(&v))
		}
	}
	c.resourceElement(&s, n)
	if m := n.field("Condition"); m != nil {
		s.conditions = c.conditionElement(m)
	}
	return s
}

// elementOrNegation returns an element of the statement or its negation, such as Action or NotAction. It reports
// whether it found the negation. The statement must have exactly one of the two.
func (c *compiler) elementOrNegation(n *node, is, isNot string) (*jsonField, bool) {
	m, not := n.field(is), n.field(isNot)
	switch {
	case m != nil && not != nil:
		c.fail(max(m.offset, not.offset), "A statement can have "+is+" or "+isNot+" but not both.")
	case m == nil && not == nil:
		c.fail(n.offset, "The statement has neither "+is+" nor "+isNot+".")
	case not != nil:
		return not, true
	}
	return m, false
}

// sid validates a statement id. A Sid in a key policy may have any characters, but a Sid in an IAM policy only letters
// and digits (reference_policies_elements_sid.html).
func (c *compiler) sid(m *jsonField) string {
	sid := c.stringValue(m)
	if c.kind != KeyPolicy && strings.ContainsFunc(sid, func(r rune) bool { return !isAlphanumeric(r) }) {
		c.fail(m.value.offset, "A Sid of "+c.kind.withArticle()+" can contain only letters and digits.")
	}
	if sid != "" && c.sids[sid] {
		c.fail(m.value.offset, "The Sid "+quote(sid)+" is used by an earlier statement: each Sid must be unique.")
	}
	c.sids[sid] = true
	return sid
}

func isAlphanumeric(r rune) bool {
	return r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9'
}

func (c *compiler) effect(m *jsonField) bool {
	switch c.stringValue(m) {
	case "Allow":
		return false
	case "Deny":
		return true
	}
	c.fail(m.value.offset, "Effect must be \"Allow\" or \"Deny\" (case-sensitive).")
	return false
}

// action compiles "*" or "service:Name" to a lower-case pattern. The name may contain wildcards.
func (c *compiler) action(v *node) pattern {
	service, name, ok := strings.Cut(v.text, ":")
	switch {
	case v.text == "*" && c.kind != TrustPolicy:
	case !ok:
		c.fail(v.offset, quote(v.text)+" is not an action: specify a service and an operation, as in \"kms:Encrypt\".")
	case service == "" || strings.ContainsFunc(service, func(r rune) bool { return r != '-' && !isAlphanumeric(r) }):
		c.fail(v.offset, quote(v.text)+" is not an action: the service before the colon can contain only letters, "+
			"digits and hyphens.")
	case name == "" || strings.ContainsFunc(name, func(r rune) bool { return r != '*' && r != '?' && !isAlphanumeric(r) }):
		c.fail(v.offset, quote(v.text)+" is not an action: only letters, digits and wildcards can follow the colon.")
	case c.kind == TrustPolicy && !strings.EqualFold(service, "sts"):
		c.fail(v.offset, "A trust policy can contain only sts actions, such as \"sts:AssumeRole\".")
	}
	return c.pattern(&node{text: strings.ToLower(v.text), offset: v.offset}, syntax{wildcards: true, fold: true})
}

// pattern compiles one value to a pattern, and enforces maxWildcards.
func (c *compiler) pattern(v *node, s syntax) pattern {
	p, complaint := compilePattern(v.text, s)
	if complaint != "" {
		c.fail(v.offset, complaint)
	}
	if c.wildcards += p.wildcards(); c.wildcards > maxWildcards {
		c.fail(v.offset, "A policy document can have at most 1000 wildcards.")
	}
	return p
}

func (c *compiler) resourceElement(s *statement, n *node) {
	if c.kind == TrustPolicy {
		for _, name := range []string{"Resource", "NotResource"} {
			if m := n.field(name); m != nil {
				c.fail(m.offset, "A trust policy cannot have "+name+": its resource is the role.")
			}
		}
		return
	}
	m, not := c.elementOrNegation(n, "Resource", "NotResource")
	s.notResource = not
	for _, v := range c.stringValues(m) {
		if v.text != "*" {
			c.checkResource(&v)
		}
		s.resources = append(s.resources, c.pattern(&v,
			syntax{wildcards: true, arn: true, variables: c.allowsVariables, variablesInLastPartOnly: true}))
	}
}

// checkResource checks that a value has the form of an ARN. An ARN with fewer than six parts must end in "*", which
// stands for the missing parts.
func (c *compiler) checkResource(v *node) {
	if !strings.HasPrefix(v.text, "arn:") || strings.Count(v.text, ":") < 5 && !strings.HasSuffix(v.text, "*") {
		c.fail(v.offset, quote(v.text)+" is not a resource: specify an ARN or \"*\".")
	}
}

func (c *compiler) conditionElement(m *jsonField) []condition {
	if m.value.kind != '{' {
		c.fail(m.value.offset, "Condition must be an object that maps operators to condition keys.")
	}
	var out []condition
	for i := range m.value.fields {
		out = append(out, c.operator(&m.value.fields[i])...)
	}
	return out
}

func (c *compiler) operator(m *jsonField) []condition {
	op, quantified, ifExists, ok := findOperator(m.name)
	if !ok {
		c.fail(m.offset, quote(m.name)+" is not a condition operator.")
	}
	if m.value.kind != '{' {
		c.fail(m.value.offset, "A condition operator must have an object that maps condition keys to values.")
	}
	out := make([]condition, 0, len(m.value.fields))
	for i := range m.value.fields {
		key := &m.value.fields[i]
		service, rest, _ := strings.Cut(key.name, ":")
		if service == "" || rest == "" || strings.ContainsAny(service, " \t\r\n") {
			c.fail(key.offset, quote(key.name)+" is not a condition key: a key must begin with a service and a "+
				"colon, as in \"aws:SourceIp\".")
		}
		cond := condition{quantifier: quantified, negated: op.negated, ifExists: ifExists, null: op.null}
		cond.name, cond.sub = splitKey(key.name)
		values := c.conditionValues(key)
		cond.numValues = len(values)
		cond.written = &conditionText{operator: op.name, key: key.name}
		for _, v := range values {
			cond.written.values = append(cond.written.values, v.text)
		}
		if op.null {
			if len(values) != 1 {
				c.fail(key.value.offset, "Null must have one value, \"true\" or \"false\".")
			}
			cond.wantAbsent = c.boolean(&values[0])
		} else {
			cond.matcher = op.compile(c, values)
		}
		out = append(out, cond)
	}
	return out
}

func (c *compiler) conditionValues(key *jsonField) []node {
	values := key.value.list()
	if len(values) == 0 {
		c.fail(key.value.offset, "The condition key "+quote(key.name)+" must have at least one value.")
	}
	for i := range values {
		switch values[i].kind {
		case '"', '0', 't', 'f':
		default:
			c.fail(values[i].offset, "A condition value must be a string, a number or a boolean, or a list of them.")
		}
	}
	return values
}

func (c *compiler) boolean(v *node) bool {
	value, ok := parseBool(v.text)
	if !ok {
		c.fail(v.offset, quote(v.text)+" is not \"true\" or \"false\".")
	}
	return value
}
