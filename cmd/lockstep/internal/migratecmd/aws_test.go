package migratecmd

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
)

func awsTestAccess() *awsAccessTranslator {
	return &awsAccessTranslator{keyARN: "arn:aws:kms:eu-west-1:111122223333:key/k", sourceAccount: "111122223333",
		partition: "aws", account: "000000000000", note: func(string, ...any) {}}
}

const awsTestPolicy = `{"Statement":{"Action":"kms:*","Condition":{"StringEquals":{"kms:CallerAccount":"%[1]s","kms:EncryptionContext:owner":"111122223333"}},` +
	`"Effect":"Deny","Principal":{"AWS":["arn:aws:iam::%[1]s:role/app","444455556666"]},"Resource":["%[2]s","arn:aws:kms:*:*:key/other"]},"Version":"2012-10-17"}`

func TestAWSPolicyKeepsItsMeaning(t *testing.T) {
	want := fmt.Sprintf(awsTestPolicy, "000000000000", "*")
	got, err := awsTestAccess().translatePolicy(fmt.Sprintf(awsTestPolicy, "111122223333",
		"arn:aws:kms:*:111122223333:key/*"))
	if err != nil || strings.Join(strings.Fields(string(got)), "") != want {
		t.Error(got, err)
	}
	if got, err := awsTestAccess().translatePolicy(want); err != nil || string(got) != want {
		t.Error("a policy that needs no change became", got, err)
	}
}

func TestAWSPolicyThatWouldLoseADenyIsRefused(t *testing.T) {
	for _, condition := range []string{`"aws:userid": "AROAEXAMPLE:*"`, `"aws:PrincipalArn": "arn:aws:*::111122223333:*"`} {
		_, err := awsTestAccess().translatePolicy(`{"Version": "2012-10-17",
			"Statement": {"Effect": "Deny", "Principal": "*", "Action": "kms:*", "Resource": "*",
			"Condition": {"StringLike": {` + condition + `}}}}`)
		if err == nil || !strings.Contains(err.Error(), "matches no identity") {
			t.Errorf("%s: %v", condition, err)
		}
	}
}

func TestAWSGrantsAreNeverWidened(t *testing.T) {
	for _, listed := range []string{
		`{"GranteePrincipal": "rds.eu-west-1.amazonaws.com"}`,
		`{"GranteeServicePrincipal": "logs.amazonaws.com"}`,
		`{"GranteePrincipal": "111122223333", "Constraints": {"SourceArn": "arn:aws:s3:::shop"}}`,
		`{"GranteePrincipal": "111122223333", "Constraints": {"EncryptionContextEquals": {}}}`,
	} {
		var g awsGrant
		if err := json.Unmarshal([]byte(listed), &g); err != nil {
			t.Fatal(err)
		}
		if r, err := awsTestAccess().translateGrant(g); err == nil {
			t.Errorf("%s became %+v", listed, r)
		}
	}
}

func TestAWSPagesAndThrottling(t *testing.T) {
	answers := []string{`{"Keys": [{"KeyArn": "a"}], "NextMarker": "m"}`, `{"__type": "ThrottlingException"}`, `{"Keys": [{"KeyArn": "b"}]}`,
		`{"__type": "AccessDeniedException"}`, `{"__type": "ExpiredTokenException"}`, `{"NextMarker": "m"}`}
	var asked atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		answer := answers[min(int(asked.Add(1)), len(answers))-1]
		if strings.Contains(answer, "__type") {
			w.WriteHeader(http.StatusBadRequest)
		}
		io.WriteString(w, answer)
	}))
	defer server.Close()
	env := map[string]string{"AWS_ENDPOINT_URL_KMS": server.URL, "AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "secret"}
	source, err := newAWSSource(func(name string) string { return env[name] })
	if err != nil {
		t.Fatal(err)
	}
	if keys, err := source.keys(t.Context()); err != nil || !slices.Equal(keys, []string{"a", "b"}) {
		t.Error(keys, err)
	}
	for _, want := range []string{"AccessDenied", "ExpiredToken", "too many pages"} {
		if _, err := source.keys(t.Context()); err == nil || !strings.Contains(err.Error(), want) ||
			isFatalAWSError(err) != (want == "ExpiredToken") {
			t.Errorf("want %s: %v", want, err)
		}
	}
}

func FuzzAWSInput(f *testing.F) {
	f.Add(`{"id": 7, "ciphertext": "AQID", "encryption_context": {"a": "b"}}`)
	f.Add(fmt.Sprintf(awsTestPolicy, "111122223333", "*"))
	f.Fuzz(func(t *testing.T, input string) {
		if translated, err := awsTestAccess().translatePolicy(input); err == nil && !json.Valid([]byte(translated)) {
			t.Errorf("the policy became %s", translated)
		}
		rows, _ := parseAWSRows([]byte(input))
		for _, row := range rows {
			if row.setResult(nil, "", errors.New("failed")); !json.Valid(row.line) {
				t.Errorf("the line became %s", row.line)
			}
		}
	})
}
