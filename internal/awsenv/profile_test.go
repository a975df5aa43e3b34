package awsenv

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestProfileWarning(t *testing.T) {
	file := filepath.Join(t.TempDir(), "config")
	const profiles = `[default]
region = us-east-1
[profile own]
endpoint_url = https://store.invalid
[profile nested]
s3 =
  endpoint_url = https://store.invalid
[profile shared]
services = local
[services local]
s3 =
  endpoint_url = https://store.invalid
[profile kms]
kms =
  endpoint_url = https://kms.invalid
[profile far]
region = eu-west-1
`
	if err := os.WriteFile(file, []byte(profiles), 0o600); err != nil {
		t.Fatal(err)
	}

	for _, tt := range []struct{ profile, variable, want string }{
		{"", "", ""},
		{"own", "", "requests go to Amazon"},
		{"own", "AWS_ENDPOINT_URL", ""},
		{"nested", "", "AWS_ENDPOINT_URL_S3"},
		{"shared", "", "AWS_ENDPOINT_URL_S3"},
		{"kms", "", ""},
		{"far", "", "us-east-1 and not eu-west-1"},
		{"far", "AWS_DEFAULT_REGION", ""},
	} {
		values := map[string]string{"AWS_CONFIG_FILE": file, "AWS_PROFILE": tt.profile, tt.variable: "set"}
		env := Env(func(name string) string { return values[name] })

		if got := env.ProfileWarning("S3", true); !strings.Contains(got, tt.want) || (got == "") != (tt.want == "") {
			t.Errorf("%+v: got %q", tt, got)
		}
		if got := env.ProfileWarning("S3", false); strings.Contains(got, "AWS_REGION") {
			t.Errorf("%+v: got %q, want no warning about the region", tt, got)
		}
	}
}
