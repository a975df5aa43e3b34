package awsenv

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestCredentialsFileFromPowerShell(t *testing.T) {
	const profile = "[default]\r\naws_access_key_id = id\r\naws_secret_access_key = secret\r\n"
	utf16 := "\xff\xfe" + strings.ReplaceAll(profile, "", "\x00")[1:]
	file := write(t, filepath.Join(t.TempDir(), "credentials"), utf16)

	got, err := envOf(map[string]string{"AWS_SHARED_CREDENTIALS_FILE": file}).Credentials().Retrieve(t.Context())
	if err != nil || got.AccessKeyID != "id" || got.SecretAccessKey != "secret" {
		t.Errorf("got %+v and %v, want the file's access key", got, err)
	}
}
