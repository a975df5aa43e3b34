package awsquery

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
)

func TestParseForm(t *testing.T) {
	many := strings.Builder{}
	for i := range maxFormParams + 1 {
		fmt.Fprintf(&many, "p%d=&", i)
	}
	tests := map[string]struct {
		body string
		want form
		code kms.Code
	}{
		"empty":          {"", form{}, ""},
		"two":            {"Action=GetUser&Version=2010-05-08", form{"Action": "GetUser", "Version": "2010-05-08"}, ""},
		"escapes":        {"a%2Eb=x%20y+z%26", form{"a.b": "x y z&"}, ""},
		"no value":       {"Tags&x=", form{"Tags": "", "x": ""}, ""},
		"blank pairs":    {"&&a=1&", form{"a": "1"}, ""},
		"equal signs":    {"a=b=c", form{"a": "b=c"}, ""},
		"semicolon":      {"a=1;b=2", form{"a": "1;b=2"}, ""},
		"twice":          {"a=1&b=2&a=1", form{"a": "1", "b": "2"}, kms.CodeInvalidRequest},
		"twice, escaped": {"a=1&%61=2", form{"a": "1"}, kms.CodeInvalidRequest},
		"bad escape":     {"a=%zz", form{}, kms.CodeInvalidRequest},
		"cut escape":     {"a=%4", form{}, kms.CodeInvalidRequest},
		"no UTF-8":       {"a=%ff", form{}, kms.CodeInvalidRequest},
		"no name":        {"=1", form{}, kms.CodeInvalidRequest},
		"long name":      {strings.Repeat("n", maxParamNameBytes+1) + "=1", form{}, kms.CodeInvalidRequest},
		"too many":       {many.String(), nil, kms.CodeInvalidRequest},
	}
	for name, tt := range tests {
		got, err := parseForm(tt.body)
		if kms.CodeOf(err) != tt.code || tt.want != nil && !reflect.DeepEqual(got, tt.want) {
			t.Errorf("%s: %v, %v", name, got, err)
		}
		if err != nil && strings.Contains(err.Error(), "%4") {
			t.Errorf("%s: the message has the value: %v", name, err)
		}
	}
}

type sample struct {
	userParam
	Count *int `is:"SessionDuration"`
	Flag  bool
	Words []string `is:"IdentityTagKeys"`
	Tags  tagList  `is:"Tags"`
	Scope string   `is:"PolicyScope"`
	Note  *string  `is:"RoleDescription"`
}

func TestDecode(t *testing.T) {
	one := func(n int) *int { return &n }
	text := func(s string) *string { return &s }
	ann := userParam{"ann"}
	many := strings.Builder{}
	for i := range 51 {
		fmt.Fprintf(&many, "&Words.member.%d=a", i+1)
	}
	tests := map[string]struct {
		body string
		want sample
		err  string
	}{
		"all": {"UserName=ann&Count=900&Flag=true&Words.member.1=a&Words.member.2=b&Tags.member.1.Key=k&Tags.member.1.Value=&Scope=All&Note=",
			sample{ann, one(900), true, []string{"a", "b"}, tagList{{"k", ""}}, "All", text("")}, ""},
		"least":       {"UserName=ann", sample{userParam: ann}, ""},
		"empty lists": {"UserName=ann&Tags=&Words=", sample{userParam: ann}, ""},

		"nothing":        {"", sample{}, "1 validation error detected: Value null at 'userName' failed to satisfy constraint: Member must not be null"},
		"empty":          {"UserName=", sample{}, "2 validation errors detected: Value at 'userName' failed to satisfy constraint: Member must have length greater than or equal to 1; Value at 'userName' failed to satisfy constraint: Member must satisfy regular expression pattern: [\\w+=,.@-]+"},
		"long":           {"UserName=" + strings.Repeat("a", 65), sample{}, "Value at 'userName' failed to satisfy constraint: Member must have length less than or equal to 64"},
		"characters":     {"UserName=a+b", sample{}, "Member must satisfy regular expression pattern: [\\w+=,.@-]+"},
		"low":            {"UserName=ann&Count=899", sample{}, "Value at 'count' failed to satisfy constraint: Member must have value greater than or equal to 900"},
		"high":           {"UserName=ann&Count=43201", sample{}, "Value at 'count' failed to satisfy constraint: Member must have value less than or equal to 43200"},
		"enum":           {"UserName=ann&Scope=Mine", sample{}, "Value at 'scope' failed to satisfy constraint: Member must satisfy enum value set: [All, AWS, Local]"},
		"member":         {"UserName=ann&Words.member.1=" + strings.Repeat("a", 129), sample{}, "Value at 'words.1.member' failed to satisfy constraint: Member must have length less than or equal to 128"},
		"too many":       {"UserName=ann" + many.String(), sample{}, "Value at 'words' failed to satisfy constraint: Member must have length less than or equal to 50"},
		"in a structure": {"UserName=ann&Tags.member.1.Key=k", sample{}, "Value null at 'tags.1.member.value' failed to satisfy constraint: Member must not be null"},
		"two at once":    {"Count=1", sample{}, "2 validation errors detected: Value null at 'userName' failed to satisfy constraint: Member must not be null; Value at 'count'"},

		"no number":    {"UserName=ann&Count=x", sample{}, "Count must be a number"},
		"large number": {"UserName=ann&Count=99999999999", sample{}, "Count must be a number"},
		"no truth":     {"UserName=ann&Flag=yes", sample{}, "Flag must be true or false"},
		"list of text": {"UserName=ann&Tags=x", sample{}, "Tags must be a list"},
		"unknown":      {"UserName=ann&SourceIdentity=x", sample{}, "SourceIdentity is not supported"},
		"a gap": {"UserName=ann&Words.member.1=a&Words.member.3=b", sample{},
			"Words.member.3 is not supported"},
		"from 0":          {"UserName=ann&Words.member.0=a", sample{}, "Words.member.0 is not supported"},
		"another number":  {"UserName=ann&Words.member.01=a", sample{}, "Words.member.01 is not supported"},
		"inside a scalar": {"UserName=ann&UserName.x=a", sample{}, "UserName.x is not supported"},
		"other case":      {"UserName=ann&username=a", sample{}, "username is not supported"},
		"keys in cases":   {"UserName=ann&Tags.member.1.Key=k&Tags.member.1.Value=1&Tags.member.2.Key=K&Tags.member.2.Value=2", sample{}, "Duplicate tag keys"},
	}
	for name, tt := range tests {
		f, err := parseForm(tt.body)
		if err != nil {
			t.Fatal(err)
		}
		var got sample
		err = decode(f, &got, fieldsOf(reflect.TypeOf(got)))
		switch {
		case tt.err == "" && (err != nil || !reflect.DeepEqual(got, tt.want)):
			t.Errorf("%s: %+v, %v", name, got, err)
		case tt.err != "" && (err == nil || !strings.Contains(err.Error(), tt.err)):
			t.Errorf("%s: %v", name, err)
		}
	}
}

// The error message stays short, however much is wrong with a form.
func TestViolationsAreBounded(t *testing.T) {
	body := "UserName=ann"
	for i := range 50 {
		body += fmt.Sprintf("&Tags.member.%d.Key=", i+1)
	}
	f, err := parseForm(body)
	if err != nil {
		t.Fatal(err)
	}
	var shape struct {
		userParam
		Tags []tag
	}
	err = decode(f, &shape, fieldsOf(reflect.TypeOf(shape)))
	if kms.CodeOf(err) != kms.CodeValidation || len(err.Error()) > 16<<10 || !strings.Contains(err.Error(), "20 validation errors detected: ") {
		t.Errorf("%v", err)
	}
}

// Every field of every shape has a type that decode supports.
func TestShapes(t *testing.T) {
	var hold func(name string, shape reflect.Type)
	hold = func(name string, shape reflect.Type) {
		for _, m := range fieldsOf(shape) {
			of := shape.FieldByIndex(m.Index).Type
			if of.Kind() == reflect.Pointer {
				of = of.Elem()
			}
			switch at := name + "." + m.WireName; {
			case of.Kind() == reflect.Slice && m.Members != nil:
				hold(at, of.Elem())
			case of.Kind() == reflect.Slice && of.Elem().Kind() == reflect.String, of.Kind() == reflect.String, of.Kind() == reflect.Int, of.Kind() == reflect.Bool:
			default:
				t.Errorf("%s is a %s", at, of)
			}
		}
	}
	for _, o := range operations() {
		shape, _ := o.decode(form{})
		hold(o.op.Name, reflect.TypeOf(shape).Elem())
	}
}

// For any input, decoding terminates, produces no more data than was sent, and either rejects the input or understands
// all of it.
func FuzzDecode(f *testing.F) {
	f.Add(0, "Action=AssumeRole&RoleArn=arn:aws:iam::111122223333:role/r&RoleSessionName=s&Tags.member.1.Key=a&Tags.member.1.Value=b&PolicyArns.member.1.arn=p")
	f.Add(1, "UserName=ann&Tags.member.1.Key=a&Tags.member.1.Value=%C3%A9&Tags.member.2.Key=b")
	f.Add(2, "Tags=&Words.member.99999999999999999999=x&a.member.1.member.1=y&&=&%")
	all := operations()
	f.Fuzz(func(t *testing.T, n int, body string) {
		parsed, err := parseForm(body)
		if len(parsed) > maxFormParams || len(parsed) > strings.Count(body, "&")+1 {
			t.Fatalf("%d parameters of %q", len(parsed), body)
		}
		if err != nil {
			if kms.CodeOf(err) != kms.CodeInvalidRequest {
				t.Fatal(err)
			}
			return
		}
		o := all[uint(n)%uint(len(all))]
		shape, err := o.decode(parsed)
		switch kms.CodeOf(err) {
		case "":
			if n := len(o.requests(shape)); n < 1 || n > maxSimulatedPairs {
				t.Fatalf("%d requests", n)
			}
		case kms.CodeInvalidRequest, kms.CodeValidation, kms.CodeInvalidTag:
		default:
			t.Fatal(err)
		}
	})
}
