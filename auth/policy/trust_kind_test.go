package policy

import "testing"

func TestOnlyATrustPolicyNamesACaller(t *testing.T) {
	d, err := Parse(KeyPolicy, `{"Statement":[{"Effect":"Allow","Principal":"*","Action":"*","Resource":"*"}]}`)
	if err != nil {
		t.Fatal(err)
	}
	root := Caller{Kind: Root, Account: "111111111111", ARN: "arn:aws:iam::111111111111:root"}
	if Names(d, &Request{Action: "sts:AssumeRole", Resource: "*", Caller: root}) {
		t.Error("a key policy counts as a trust policy")
	}
}
