package policy

import "strings"

func (c *compiler) principalElement(s *statement, n *node) {
	is, not := n.field("Principal"), n.field("NotPrincipal")
	switch {
	case c.kind == IdentityPolicy:
		for _, m := range []*jsonField{is, not} {
			if m != nil {
				c.fail(m.offset, "An identity policy cannot have "+m.name+": its principal is the identity that it is "+
					"attached to.")
			}
		}
		return
	case c.kind == TrustPolicy && not != nil:
		c.fail(not.offset, "A trust policy must use Principal and cannot have NotPrincipal.")
	case not != nil && !s.deny:
		c.fail(not.offset, "NotPrincipal with Allow would allow everyone else: use Principal, or Deny.")
	}
	m, isNot := c.elementOrNegation(n, "Principal", "NotPrincipal")
	s.notPrincipal = isNot
	s.principals = c.principals(m)
}

func (c *compiler) principals(m *jsonField) []principal {
	if m.value.kind == '"' && m.value.text == "*" {
		return []principal{{kind: principalEveryone, text: "*"}}
	}
	if m.value.kind != '{' || len(m.value.fields) == 0 {
		c.fail(m.value.offset, m.name+" must be \"*\" or an object such as {\"AWS\": "+
			"\"arn:aws:iam::111122223333:root\"}.")
	}
	var out []principal
	for i := range m.value.fields {
		t := &m.value.fields[i]
		var compile func(*node) principal
		switch t.name {
		case "AWS":
			compile = c.awsPrincipal
		case "Service":
			compile = c.servicePrincipal
		case "Federated":
			if c.kind != TrustPolicy {
				c.fail(t.offset,
					"A key policy cannot have a Federated principal: specify the role that the provider's "+
						"users assume.")
			}
			compile = c.federatedPrincipal
		case "CanonicalUser":
			c.fail(t.offset, "CanonicalUser applies only to S3: specify the account under \"AWS\".")
		default:
			c.fail(t.offset, quote(t.name)+" is not a type of principal: the types are AWS, Service and Federated.")
		}
		for _, v := range c.stringValues(t) {
			out = append(out, compile(&v))
		}
	}
	return out
}

func (c *compiler) checkNoWildcard(v *node) {
	if v.text == "" || strings.ContainsAny(v.text, "*?") {
		c.fail(v.offset, "A principal must be named in full: the only valid wildcard is \"*\" alone under \"AWS\", "+
			"which means everyone.")
	}
}

func (c *compiler) servicePrincipal(v *node) principal {
	c.checkNoWildcard(v)
	if !strings.Contains(v.text, ".") {
		c.fail(v.offset, quote(v.text)+" is not a service principal such as \"backup.amazonaws.com\".")
	}
	return principal{kind: principalService, text: v.text}
}

func (c *compiler) federatedPrincipal(v *node) principal {
	c.checkNoWildcard(v)
	return principal{kind: principalFederated, text: v.text}
}

// awsPrincipal compiles "*", an account id, a unique ID, or the ARN of a root user, user, role or role session
// (reference_policies_elements_principal.html).
func (c *compiler) awsPrincipal(v *node) principal {
	if v.text == "*" {
		return principal{kind: principalEveryone, text: "*"}
	}
	c.checkNoWildcard(v)
	if isAccount(v.text) {
		return principal{kind: principalAccount, text: v.text, account: v.text}
	}
	if uniqueID.MatchString(v.text) {
		return principal{kind: principalUniqueID, text: v.text}
	}
	p := principal{text: v.text, offset: v.offset, end: v.end}
	parts := strings.SplitN(v.text, ":", 6)
	if len(parts) == 6 && parts[0] == "arn" && parts[1] != "" && parts[3] == "" && isAccount(parts[4]) {
		kind, name, _ := strings.Cut(parts[5], "/")
		switch {
		case parts[2] == "iam" && parts[5] == "root":
			p.kind, p.account, p.prefix = principalAccount, parts[4], "arn:"+parts[1]+":"
		case parts[2] == "iam" && kind == "user" && isPath(name):
			p.kind = principalUser
		case parts[2] == "iam" && kind == "role" && isPath(name):
			p.kind = principalRole
		case parts[2] == "sts" && kind == "assumed-role" && isPath(name) && strings.Count(name, "/") == 1:
			p.kind = principalSession
		}
	}
	if p.kind == 0 {
		c.fail(v.offset, quote(v.text)+" is not a principal: specify an account, a user, a role or a role "+
			"session by its ARN.")
	}
	return p
}

func isAccount(text string) bool {
	return len(text) == 12 && strings.Trim(text, "0123456789") == ""
}

// isPath reports whether text is one or more names with slashes between them.
func isPath(text string) bool {
	return text != "" && text[0] != '/' && text[len(text)-1] != '/' && !strings.Contains(text, "//")
}
