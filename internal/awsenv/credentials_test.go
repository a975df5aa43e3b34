package awsenv

import (
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func envOf(variables map[string]string) Env {
	return func(name string) string { return variables[name] }
}

func write(t *testing.T, path, content string) string {
	t.Helper()
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// TestWebIdentityIsRenewed uses an STS whose sessions have already expired when they arrive, so every use renews them
// with the current token.
func TestWebIdentityIsRenewed(t *testing.T) {
	sts := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		fmt.Fprintf(w, `<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials>
			<AccessKeyId>%s</AccessKeyId><SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken>
			<Expiration>2001-01-01T00:00:00Z</Expiration></Credentials></AssumeRoleWithWebIdentityResult>
			</AssumeRoleWithWebIdentityResponse>`, q.FormValue("WebIdentityToken"))
	}))
	defer sts.Close()
	file := filepath.Join(t.TempDir(), "token")
	k, err := envOf(map[string]string{"AWS_WEB_IDENTITY_TOKEN_FILE": file, "AWS_ENDPOINT_URL": sts.URL,
		"AWS_ROLE_ARN": "arn:aws:iam::111122223333:role/backup"}).KMS("us-east-1", 1000)
	if err != nil {
		t.Fatal(err)
	}
	for _, token := range []string{"first", "second"} {
		write(t, file, token+"\n")
		if c, err := k.Credentials.Retrieve(t.Context()); err != nil || c.AccessKeyID != token {
			t.Errorf("with the %s token: %q, %v", token, c.AccessKeyID, err)
		}
	}
}

func TestProcessIsRunAgainBeforeExpiry(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("needs cat")
	}
	dir := t.TempDir()
	output := filepath.Join(dir, "the output")
	config := write(t, filepath.Join(dir, "config"), "[profile node]\ncredential_process = cat '"+output+"'\n")
	synctest.Test(t, func(t *testing.T) {
		credentials := envOf(map[string]string{"AWS_CONFIG_FILE": config, "AWS_PROFILE": "node"}).Credentials()
		for i, want := range []string{"0", "0", "2"} {
			write(t, output, fmt.Sprintf(`{"Version":1,"AccessKeyId":"%d","SecretAccessKey":"s","Expiration":%q}`,
				i, time.Now().Add(time.Hour).Format(time.RFC3339)))
			if c, err := credentials.Retrieve(t.Context()); err != nil || c.AccessKeyID != want {
				t.Errorf("after %d minutes: %q, %v", i*28, c.AccessKeyID, err)
			}
			time.Sleep(28 * time.Minute) // This advances synctest's fake clock.
		}
		write(t, output, `{"SecretAccessKey":"hunter2"`)
		time.Sleep(time.Hour)
		_, err := credentials.Retrieve(t.Context())
		if !errors.Is(err, fs.ErrPermission) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("output that is cut off: %v", err)
		}
	})
}

func TestCredentialsThatAreRefused(t *testing.T) {
	config := write(t, filepath.Join(t.TempDir(), "config"), "[profile role]\nrole_arn = x\n")
	for says, variables := range map[string]map[string]string{
		"no profile has credentials": {},
		"be set together":            {"AWS_ACCESS_KEY_ID": "a"},
		"needs a role":               {"AWS_WEB_IDENTITY_TOKEN_FILE": "token"},
		"no profile other":           {"AWS_CONFIG_FILE": config, "AWS_PROFILE": "other"},
		"assumes a role":             {"AWS_CONFIG_FILE": config, "AWS_PROFILE": "role"},
	} {
		_, err := envOf(variables).Credentials().Retrieve(t.Context())
		if !errors.Is(err, fs.ErrPermission) || !strings.Contains(err.Error(), says) {
			t.Errorf("want %q: %v", says, err)
		}
	}
}

func FuzzProfile(f *testing.F) {
	f.Add("\uFEFF[default]\r\n; note\ns3 =\n  region = x\ncredential_process = \"/a b\" 'c' d\n[profile  x]\nk=v")
	f.Add("[\n=\n[default\ncredential_process='")
	f.Fuzz(func(t *testing.T, file string) {
		for _, value := range section(file, "default") {
			if args, err := splitCommand(value); (err == nil) == (len(args) == 0) {
				t.Errorf("%q gives %q, %v", value, args, err)
			}
		}
		// No preceding text prevents a section from being read.
		if got := section(file+"\n[last]\nKey = a=b\n", "last")["key"]; got != "a=b" {
			t.Errorf("the last section has %q", got)
		}
	})
}
