package policy

import (
	"errors"
	"strings"
	"testing"
)

// syntaxRow is a test case: a malformed document with a § before the offending token, and a part of the expected
// message.
type syntaxRow struct {
	kind    Kind
	text    string
	message string
}

// inStatement returns a document with the given elements in an otherwise valid Allow statement.
func inStatement(elements string) string {
	return "{\n \"Version\": \"2012-10-17\",\n \"Statement\": [{\"Effect\": \"Allow\", " + elements + "}]\n}"
}

const (
	who  = `"Principal": "*", `
	what = `"Action": "kms:*", `
	on   = `"Resource": "*"`
)

// withCondition returns a document with one condition.
func withCondition(c string) string { return inStatement(what + on + `, "Condition": {` + c + `}`) }

func syntaxRows() []syntaxRow {
	return []syntaxRow{
		// JSON
		{IdentityPolicy, ``, "ends too early"},
		{IdentityPolicy, `{§`, "ends too early"},
		{IdentityPolicy, "{\n \"Version\": \"2012-10-17\",\n \"Statement\": [§", "ends too early"},
		{IdentityPolicy, `{"Version": "2012-10§`, "ends too early"},
		{IdentityPolicy, `n§onsense`, "not valid JSON"},
		{IdentityPolicy, "{\"Version\" §\"2012-10-17\"}", "not valid JSON"},
		{IdentityPolicy, `{"Statement": [{} §{}]}`, "not valid JSON"},
		{IdentityPolicy, `{§'Version': 1}`, "not valid JSON"},
		{IdentityPolicy, "{\"Id\": \"a§\nb\"}", "not valid JSON"},
		{IdentityPolicy, `{"Id": "§\x"}`, "not valid JSON"},
		{IdentityPolicy, "{\"Id\": \"§\xff\"}", "not valid UTF-8"},
		{IdentityPolicy, inStatement(what+on) + "\n§{}", "text after the end"},
		{IdentityPolicy, inStatement(what+on) + " §x", "text after the end"},
		{IdentityPolicy, inStatement(what+on) + "§,", "text after the end"},
		{IdentityPolicy, "{\n  \"Version\": \"2012-10-17\",\n  §\"Version\": \"2012-10-17\"}",
			"appears twice in this object"},
		{IdentityPolicy, inStatement(what + `§"Action": "kms:Encrypt", ` + on), "appears twice in this object"},
		{IdentityPolicy, withCondition(`"Bool": {"aws:x": "true"}, §"Bool": {}`), "appears twice in this object"},
		{IdentityPolicy, `{"Statement": [[[[[[[§[[]]]]]]]]}`, "8 levels"},
		{IdentityPolicy, `{"Statement": [` + strings.Repeat(`1,`, 998) + `§1]}`, "1000 values"},
		{IdentityPolicy, strings.Repeat(" ", maxText) + "§{}", "65536 bytes"},
		{IdentityPolicy, inStatement(`"Action": ["kms:*", §"kms:` + strings.Repeat("a?", maxWildcards) + `"], ` + on),
			"at most 1000 wildcards"},
		{KeyPolicy, inStatement(who + what + on + `, "Sid": "§Ā"`), "U+0020 to U+00FF"},
		{KeyPolicy, "{§\v}", "U+0020 to U+00FF"},
		{KeyPolicy, "{\"Id\": \"é§\u2028\"}", "U+0020 to U+00FF"},
		// the document
		{IdentityPolicy, `§[]`, "must be a JSON object"},
		{IdentityPolicy, `§"x"`, "must be a JSON object"},
		{IdentityPolicy, ` §null`, "must be a JSON object"},
		{IdentityPolicy, `§{}`, "has no Statement"},
		{IdentityPolicy, `{§"version": "2012-10-17"}`, "not an element of a policy document"},
		{IdentityPolicy, `{"Version": §"2012-10-18"}`, "not a version"},
		{IdentityPolicy, `{"Version": §2012}`, "Version must be a string"},
		{KeyPolicy, `{"Id": §[]}`, "Id must be a string"},
		{IdentityPolicy, `{§"Id": "x"}`, "cannot have an Id"},
		{IdentityPolicy, `{"Statement": §"x"}`, "Statement must be an object or a list"},
		{IdentityPolicy, `{"Statement": §[]}`, "Statement must be an object or a list"},
		{IdentityPolicy, `{"Statement": [§"x"]}`, "A statement must be an object"},
		{IdentityPolicy, `{"Statement": {}, §"Extra": 1}`, "not an element of a policy document"},
		// statements
		{IdentityPolicy, inStatement(what + on + `, §"Resources": "*"`), "not an element of a statement"},
		{IdentityPolicy, inStatement(what + on + `, §"effect": "Allow"`), "not an element of a statement"},
		{IdentityPolicy, `{"Statement": §{"Action": "*", "Resource": "*"}}`, "has no Effect"},
		{IdentityPolicy, `{"Statement": {"Effect": §"allow", "Action": "*", "Resource": "*"}}`,
			"Effect must be \"Allow\" or \"Deny\""},
		{IdentityPolicy, `{"Statement": {"Effect": §true, "Action": "*", "Resource": "*"}}`, "Effect must be a string"},
		{IdentityPolicy, inStatement(what + on + `, "Sid": §7`), "Sid must be a string"},
		{IdentityPolicy, inStatement(what + on + `, "Sid": §"a b"`), "only letters and digits"},
		{TrustPolicy, inStatement(`"Principal": "*", "Action": "sts:AssumeRole", "Sid": §"a-b"`),
			"only letters and digits"},
		{IdentityPolicy,
			"{\"Statement\": [{\"Sid\": \"A\", \"Effect\": \"Allow\", \"Action\": \"*\", \"Resource\": \"*\"},\n" +
				"{\"Sid\": §\"A\", \"Effect\": \"Deny\", \"Action\": \"*\", \"Resource\": \"*\"}]}",
			"is used by an earlier statement"},
		// actions
		{IdentityPolicy, "{\"Statement\":\n  §{\"Effect\": \"Allow\", \"Resource\": \"*\"}}", "neither Action nor NotAction"},
		{IdentityPolicy, inStatement(what + on + `, §"NotAction": "iam:*"`), "Action or NotAction but not both"},
		{IdentityPolicy, inStatement(`"Action": §[], ` + on), "Action is an empty list"},
		{IdentityPolicy, inStatement(`"NotAction": §[], ` + on), "NotAction is an empty list"},
		{IdentityPolicy, inStatement(`"Action": §7, ` + on), "Action must be a string or a list of strings"},
		{IdentityPolicy, inStatement(`"Action": ["kms:*", §null], ` + on),
			"Action must be a string or a list of strings"},
		{IdentityPolicy, inStatement(`"Action": §{}, ` + on), "Action must be a string or a list of strings"},
		{IdentityPolicy, inStatement(`"Action": §"Encrypt", ` + on), "is not an action"},
		{IdentityPolicy, inStatement(`"Action": §"", ` + on), "is not an action"},
		{IdentityPolicy, inStatement(`"Action": ["kms:Encrypt", §"k*:Decrypt"], ` + on),
			"only letters, digits and hyphens"},
		{IdentityPolicy, inStatement(`"Action": §":Decrypt", ` + on), "is not an action"},
		{IdentityPolicy, inStatement(`"Action": §"kms:", ` + on), "is not an action"},
		{IdentityPolicy, inStatement(`"Action": §"kms:De crypt", ` + on), "is not an action"},
		{IdentityPolicy, inStatement(`"Action": §"kms:${aws:username}", ` + on), "is not an action"},
		{TrustPolicy, inStatement(who + `"Action": §"*"`), "is not an action"},
		{TrustPolicy, inStatement(who + `"Action": §"kms:Encrypt"`), "only sts actions"},
		// resources
		{IdentityPolicy, `{"Statement": §{"Effect": "Allow", "Action": "*"}}`, "neither Resource nor NotResource"},
		{KeyPolicy, `{"Statement": §{"Effect": "Allow", "Principal": "*", "Action": "*"}}`, "neither Resource nor NotResource"},
		{IdentityPolicy, inStatement(what + on + `, §"NotResource": "*"`), "Resource or NotResource but not both"},
		{IdentityPolicy, inStatement(what + `"Resource": §[]`), "Resource is an empty list"},
		{IdentityPolicy, inStatement(what + `"Resource": [§7]`), "Resource must be a string or a list of strings"},
		{IdentityPolicy, inStatement(what + `"Resource": §"key/1"`), "is not a resource"},
		{IdentityPolicy, inStatement(what + `"Resource": ["*", §"arn:aws:kms"]`), "is not a resource"},
		{IdentityPolicy, inStatement(what + `"Resource": §"**"`), "is not a resource"},
		{IdentityPolicy, inStatement(what + `"Resource": §"arn:aws:kms:${aws:RequestedRegion}:111122223333:key/x"`),
			"after the fifth colon"},
		{IdentityPolicy, inStatement(what + `"Resource": §"arn:aws:iam::111122223333:user/${aws:username"`), "closing"},
		{IdentityPolicy, inStatement(what + `"Resource": §"arn:aws:iam::111122223333:user/${}"`),
			"must name a condition key"},
		{IdentityPolicy, inStatement(what + `"Resource": §"arn:aws:iam::111122223333:user/${aws:username, nobody}"`),
			"single quotes"},
		{IdentityPolicy, inStatement(what + `"Resource": §"arn:aws:iam::111122223333:user/${aws:username, 'nobody}"`),
			"single quote"},
		{IdentityPolicy, inStatement(what + `"Resource": §"arn:aws:iam::111122223333:user/` +
			strings.Repeat("${aws:username}", 17) + `"`), "at most 16"},
		{TrustPolicy, inStatement(who + `"Action": "sts:AssumeRole", §"Resource": "*"`), "cannot have Resource"},
		{TrustPolicy, inStatement(who + `"Action": "sts:AssumeRole", §"NotResource": "*"`), "cannot have NotResource"},
		// principals
		{KeyPolicy, `{"Statement": §{"Effect": "Allow", "Action": "*", "Resource": "*"}}`, "neither Principal nor NotPrincipal"},
		{IdentityPolicy, inStatement(`§"Principal": "*", ` + what + on), "cannot have Principal"},
		{IdentityPolicy, inStatement(`§"NotPrincipal": "*", ` + what + on), "cannot have NotPrincipal"},
		{KeyPolicy, inStatement(`§"NotPrincipal": "*", ` + what + on), "NotPrincipal with Allow"},
		{KeyPolicy, `{"Statement": {"Effect": "Deny", "Principal": "*", §"NotPrincipal": "*", "Action": "*", "Resource": "*"}}`, "but not both"},
		{TrustPolicy, `{"Statement": {"Effect": "Deny", §"NotPrincipal": "*", "Action": "sts:*"}}`,
			"cannot have NotPrincipal"},
		{KeyPolicy, inStatement(`"Principal": §"` + aliceARN + `", ` + what + on),
			"Principal must be \"*\" or an object"},
		{KeyPolicy, inStatement(`"Principal": §["*"], ` + what + on), "Principal must be \"*\" or an object"},
		{KeyPolicy, inStatement(`"Principal": §{}, ` + what + on), "Principal must be \"*\" or an object"},
		{KeyPolicy, inStatement(`"Principal": {§"User": "x"}, ` + what + on), "not a type of principal"},
		{KeyPolicy, inStatement(`"Principal": {§"aws": "*"}, ` + what + on), "not a type of principal"},
		{KeyPolicy, inStatement(`"Principal": {§"CanonicalUser": "x"}, ` + what + on), "CanonicalUser"},
		{KeyPolicy, inStatement(`"Principal": {§"Federated": "x"}, ` + what + on), "cannot have a Federated principal"},
		{KeyPolicy, inStatement(`"Principal": {"AWS": §[]}, ` + what + on), "AWS is an empty list"},
		{KeyPolicy, inStatement(`"Principal": {"AWS": §111122223333}, ` + what + on),
			"AWS must be a string or a list of strings"},
		{KeyPolicy, inStatement(`"Principal": {"AWS": §"11112222333"}, ` + what + on), "is not a principal"},
		{KeyPolicy, inStatement(`"Principal": {"AWS": §""}, ` + what + on), "must be named in full"},
		{KeyPolicy, inStatement(`"Principal": {"AWS": §"arn:aws:iam::111122223333:user/*"}, ` + what + on),
			"must be named in full"},
		{KeyPolicy, inStatement(`"Principal": {"AWS": ["*", §"arn:aws:sts::111122223333:assumed-role/app/*"]}, ` +
			what + on), "must be named in full"},
		{KeyPolicy, inStatement(`"Principal": {"AWS": §"arn:aws:sts::111122223333:root"}, ` + what + on),
			"is not a principal"},
		{KeyPolicy, inStatement(`"Principal": {"AWS": §"arn:aws:sts::111122223333:user/x"}, ` + what + on),
			"is not a principal"},
		{KeyPolicy, inStatement(`"Principal": {"AWS": §"arn:aws:sts::111122223333:role/x"}, ` + what + on),
			"is not a principal"},
		{KeyPolicy, inStatement(`"Principal": {"AWS": §"arn:aws:iam::111122223333:group/x"}, ` + what + on),
			"is not a principal"},
		{KeyPolicy, inStatement(`"Principal": {"AWS": §"arn:aws:iam::111122223333:user/"}, ` + what + on),
			"is not a principal"},
		{KeyPolicy, inStatement(`"Principal": {"AWS": §"arn:aws:iam:us-east-1:111122223333:user/x"}, ` + what + on),
			"is not a principal"},
		{KeyPolicy, inStatement(`"Principal": {"AWS": §"arn:aws:iam::1111:user/x"}, ` + what + on),
			"is not a principal"},
		{KeyPolicy, inStatement(`"Principal": {"AWS": §"arn:aws:sts::111122223333:assumed-role/app"}, ` + what + on),
			"is not a principal"},
		{KeyPolicy, inStatement(`"Principal": {"AWS": §"AGPACKCEVSQ6C2EXAMPLE"}, ` + what + on), "is not a principal"},
		{KeyPolicy, inStatement(`"Principal": {"Service": §"*"}, ` + what + on), "must be named in full"},
		{KeyPolicy, inStatement(`"Principal": {"Service": §"backup"}, ` + what + on), "is not a service principal"},
		{TrustPolicy, inStatement(`"Principal": {"Federated": §"*"}, "Action": "sts:AssumeRoleWithWebIdentity"`),
			"must be named in full"},
		// conditions
		{IdentityPolicy, inStatement(what + on + `, "Condition": §[]`), "Condition must be an object"},
		{IdentityPolicy, withCondition(`§"StringIs": {"aws:x": "a"}`), "is not a condition operator"},
		{IdentityPolicy, withCondition(`§"ForSomeValues:StringEquals": {"aws:x": "a"}`), "is not a condition operator"},
		{IdentityPolicy, withCondition(`§"NullIfExists": {"aws:x": "true"}`), "is not a condition operator"},
		{IdentityPolicy, withCondition(`§"ForAnyValue:Null": {"aws:x": "true"}`), "is not a condition operator"},
		{IdentityPolicy, withCondition(`§"IfExists": {"aws:x": "true"}`), "is not a condition operator"},
		{IdentityPolicy, withCondition(`"StringEquals": §"x"`), "condition operator must have an object"},
		{IdentityPolicy, withCondition(`"StringEquals": {§"username": "a"}`), "is not a condition key"},
		{IdentityPolicy, withCondition(`"StringEquals": {§"aws:": "a"}`), "is not a condition key"},
		{IdentityPolicy, withCondition(`"StringEquals": {"aws:x": §[]}`), "at least one value"},
		{IdentityPolicy, withCondition(`"StringEquals": {"aws:x": §null}`), "string, a number or a boolean"},
		{IdentityPolicy, withCondition(`"StringEquals": {"aws:x": ["a", §["b"]]}`), "string, a number or a boolean"},
		{IdentityPolicy, withCondition(`"StringEquals": {"aws:x": §"${aws:username"}`), "closing"},
		{IdentityPolicy, withCondition(`"NumericEquals": {"aws:x": [1, §"one"]}`), "is not a number"},
		{IdentityPolicy, withCondition(`"NumericEquals": {"aws:x": §"${aws:x}"}`), "is not a number"},
		{IdentityPolicy, withCondition(`"DateEquals": {"aws:x": §"2026-13-01"}`), "is not a time"},
		{IdentityPolicy, withCondition(`"DateEquals": {"aws:x": §"2026-01-01T12:00:00"}`), "is not a time"},
		{IdentityPolicy, withCondition(`"DateEquals": {"aws:x": §"2026-01-01T12:00:00,5Z"}`), "is not a time"},
		{IdentityPolicy, withCondition(`"DateEquals": {"aws:x": §""}`), "is not a time"},
		{IdentityPolicy, withCondition(`"Bool": {"aws:x": §"yes"}`), "is not \"true\" or \"false\""},
		{IdentityPolicy, withCondition(`"Null": {"aws:x": §"1"}`), "is not \"true\" or \"false\""},
		{IdentityPolicy, withCondition(`"Null": {"aws:x": §["true", "false"]}`), "Null must have one value"},
		{IdentityPolicy, withCondition(`"BinaryEquals": {"aws:x": §"%"}`), "is not base64"},
		{IdentityPolicy, withCondition(`"IpAddress": {"aws:x": §"10.0.0.0/33"}`), "is not an IP address"},
		{IdentityPolicy, withCondition(`"IpAddress": {"aws:x": §"10.0.0"}`), "is not an IP address"},
		{IdentityPolicy, withCondition(`"IpAddress": {"aws:x": §"fe80::1%eth0"}`), "is not an IP address"},
	}
}

func TestSyntaxErrors(t *testing.T) {
	rows := syntaxRows()
	if len(rows) < 60 {
		t.Errorf("only %d rows", len(rows))
	}
	for _, row := range rows {
		before, after, _ := strings.Cut(row.text, "§")
		doc, err := Parse(row.kind, before+after)
		var syntax *SyntaxError
		if !errors.As(err, &syntax) || doc != nil {
			t.Errorf("%v %.200q: %v", row.kind, row.text, err)
			continue
		}
		line := strings.Count(before, "\n") + 1
		column := len([]rune(before[strings.LastIndex(before, "\n")+1:])) + 1
		if syntax.Line != line || syntax.Column != column || !strings.Contains(syntax.Message, row.message) {
			t.Errorf("%v %.200q: %v; want line %d, column %d and %q", row.kind, row.text, err, line, column, row.message)
		}
		if m := syntax.Message; !strings.HasSuffix(m, ".") || len(m) > 400 {
			t.Errorf("not a sentence: %q", m)
		}
	}
}

func TestSyntaxErrorText(t *testing.T) {
	_, err := Parse(IdentityPolicy, "{\n\"Version\": \"2012-10-17\",\n  \"Sid\": \"é\"}")
	if err == nil || !strings.HasPrefix(err.Error(), "line 3, column 3: ") {
		t.Error(err)
	}
	if _, err := Parse(0, document(allowKMS)); err == nil {
		t.Error("a kind that does not exist is parsed")
	}
}

// TestParseAccepts checks that Parse accepts the variations that the grammar allows.
func TestParseAccepts(t *testing.T) {
	for _, row := range []struct {
		kind Kind
		text string
	}{
		{KeyPolicy, "{\"Id\":\"key-default-1\",\"Version\":\"2012-10-17\",\"Statement\":[{\"Sid\":\"Enable IAM User Permissions\",\"Effect\":\"Allow\",\"Principal\":{\"AWS\":\"" + rootARN + "\"},\"Action\":\"kms:*\",\"Resource\":\"*\"}]}"},
		{KeyPolicy, "\t\r\n{\"Statement\": {\"Resource\": \"*\", \"NotAction\": [\"kms:Delete*\"], \"Principal\": {\"AWS\": [\"" + account + "\", \"*\"], \"Service\": [\"s3.amazonaws.com\"]}, \"Effect\": \"Allow\", \"Sid\": \"\"}}\n "},
		{KeyPolicy, document(allowTo("*"), `{"Sid":"","Effect":"Deny","Principal":"*","Action":"*","Resource":"*"}`, `{"Sid":"","Effect":"Deny","Principal":"*","Action":"*","Resource":"*"}`)},
		{TrustPolicy, document(`{"Effect":"Allow","Principal":{"Federated":"accounts.google.com"},"Action":["sts:AssumeRoleWithWebIdentity","sts:TagSession"],"Condition":{}}`)},
		{IdentityPolicy, document(`{"Effect":"Allow","Action":"kms:*","Resource":"*","Condition":{"StringEquals":{"kms:NoSuchKey":"x"},"bool":{"aws:SecureTransport":true}}}`)},
		{IdentityPolicy, document(`{"Effect":"Allow","Action":"kms:*","Resource":["arn:aws:kms:*:*:key/*","arn:aws-us-gov:kms:*"]}`)},
	} {
		d := parse(t, row.kind, row.text)
		if d.Text() != row.text || d.Kind() != row.kind || len(d.Statements()) == 0 {
			t.Errorf("%s: %+v", row.text, d.Statements())
		}
	}
}
