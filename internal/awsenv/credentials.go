package awsenv

import (
	"bytes"
	"cmp"
	"context"
	"crypto/fips140"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials/processcreds"
	"github.com/aws/aws-sdk-go-v2/credentials/stscreds"
	"github.com/aws/aws-sdk-go-v2/service/sts"

	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

const (
	renewBeforeExpiry = 5 * time.Minute // Credentials are renewed this long before they expire.
	// Credentials without an expiry are read again after this long, because their file may have been replaced.
	rereadAfter        = time.Minute
	renewTimeout       = time.Minute
	maxCredentialBytes = 1 << 20 // size limit for a token, a profile file or a program's output
	// A request is signed with "AWS4" and the secret, and under fips140=only an HMAC key below 112 bits panics.
	minFIPSSecret = 112/8 - len("AWS4")
)

// ErrNoCredentials is returned when no source of credentials is configured.
var ErrNoCredentials = errors.New("AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY are not set, nor is " +
	"AWS_WEB_IDENTITY_TOKEN_FILE, and no profile has credentials")

// Credentials returns a provider of credentials that are renewed automatically. It uses the first configured source, in
// this order: the access key in the environment, a web identity token file, the profile. Every error wraps
// fs.ErrPermission.
func (env Env) Credentials() aws.CredentialsProvider {
	return aws.NewCredentialsCache(aws.CredentialsProviderFunc(func(ctx context.Context) (aws.Credentials, error) {
		ctx, cancel := context.WithTimeout(ctx, renewTimeout)
		defer cancel()
		c, err := env.retrieve(ctx)
		switch {
		case errors.Is(err, ErrNoCredentials):
			return c, fmt.Errorf("%w: %w", fs.ErrPermission, err)
		case err != nil:
			// Do not wrap the cause. The caller could mistake an error from STS for an error from the service that it
			// is calling.
			return c, fmt.Errorf("%w: %s", fs.ErrPermission, err.Error())
		case fips140.Enforced() && len(c.SecretAccessKey) < minFIPSSecret:
			return aws.Credentials{}, fmt.Errorf("%w: under GODEBUG=fips140=only, the secret access key needs at "+
				"least %d characters", fs.ErrPermission, minFIPSSecret)
		case c.CanExpire:
			c.Expires = c.Expires.Add(-min(renewBeforeExpiry, time.Until(c.Expires)/2))
		default:
			c.CanExpire, c.Expires = true, time.Now().Add(rereadAfter)
		}
		return c, nil
	}))
}

func (env Env) retrieve(ctx context.Context) (aws.Credentials, error) {
	variables := func(name string) string { return env(strings.ToUpper(name)) }
	if c := accessKey(variables); c.HasKeys() {
		return c, nil
	} else if c.AccessKeyID != "" || c.SecretAccessKey != "" {
		// Falling back to another source would sign as an unintended identity.
		return aws.Credentials{}, errors.New("AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY must be set together")
	}
	if file := env("AWS_WEB_IDENTITY_TOKEN_FILE"); file != "" {
		return env.webIdentity(ctx, file, env("AWS_ROLE_ARN"), env("AWS_ROLE_SESSION_NAME"))
	}
	name := cmp.Or(env("AWS_PROFILE"), "default")
	p, err := env.profile(name)
	if err != nil {
		return aws.Credentials{}, err
	}
	switch c := accessKey(func(setting string) string { return p[setting] }); {
	case p["web_identity_token_file"] != "":
		return env.webIdentity(ctx, p["web_identity_token_file"], p["role_arn"], p["role_session_name"])
	case p["role_arn"] != "", p["sso_session"] != "", p["sso_start_url"] != "":
		return aws.Credentials{}, fmt.Errorf("the profile %s assumes a role or uses single sign-on: use another "+
			"profile that sets 'credential_process = aws configure export-credentials --profile %[1]s'", name)
	case c.HasKeys():
		return c, nil
	case p["credential_process"] != "":
		return runProcess(ctx, p["credential_process"])
	case env("AWS_PROFILE") != "":
		return aws.Credentials{}, fmt.Errorf("AWS_PROFILE: no profile %s with credentials was found", name)
	}
	return aws.Credentials{}, ErrNoCredentials
}

func accessKey(setting func(string) string) aws.Credentials {
	return aws.Credentials{AccessKeyID: setting("aws_access_key_id"), SecretAccessKey: setting("aws_secret_access_key"),
		SessionToken: setting("aws_session_token")}
}

// tokenFile is the path of a web identity token. The file is read at each renewal, because the token's issuer replaces
// it.
type tokenFile string

// GetIdentityToken implements stscreds.IdentityTokenRetriever.
func (f tokenFile) GetIdentityToken() ([]byte, error) {
	token, err := text.ReadText(string(f), maxCredentialBytes)
	return bytes.TrimSpace(token), err
}

// webIdentity exchanges a token for a session of a role.
func (env Env) webIdentity(ctx context.Context, file, role, session string) (c aws.Credentials, err error) {
	if role == "" {
		return c, errors.New("a web identity token needs a role: set AWS_ROLE_ARN, or role_arn in the profile")
	}
	o := sts.Options{Region: env.Region()}
	if endpoint := env.Endpoint("STS"); endpoint != "" {
		if err := checkEndpoint("STS", endpoint); err != nil {
			return c, err
		}
		o.BaseEndpoint = &endpoint
	}
	client, err := env.Client()
	if err != nil {
		return c, err
	}
	transport := client.GetTransport()
	transport.DisableKeepAlives = true
	o.HTTPClient = &http.Client{Transport: transport, Timeout: callTimeout, CheckRedirect: noRedirect}
	c, err = stscreds.NewWebIdentityRoleProvider(sts.New(o), role, tokenFile(file),
		func(o *stscreds.WebIdentityRoleOptions) { o.RoleSessionName = cmp.Or(session, "lockstep") }).Retrieve(ctx)
	if err != nil {
		return c, fmt.Errorf("the web identity in %s: %w", file, err)
	}
	return c, nil
}

// runProcess gets credentials from a profile's credential_process program. The program gets no standard input, because
// that may carry key shares or a backup. It also gets no LOCKSTEP_* environment variables, because they may hold
// secrets.
func runProcess(ctx context.Context, line string) (aws.Credentials, error) {
	args, err := splitCommand(line)
	if err != nil {
		return aws.Credentials{}, fmt.Errorf("credential_process: %w", err)
	}
	var cmd *exec.Cmd
	complaint := &prefixWriter{}
	build := processcreds.NewCommandBuilderFunc(func(ctx context.Context) (*exec.Cmd, error) {
		cmd = exec.CommandContext(ctx, args[0], args[1:]...)
		cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "LOCKSTEP_") })
		cmd.Stdout, cmd.Stderr, cmd.WaitDelay = &limitWriter{bytesLeft: maxCredentialBytes}, complaint, time.Second
		return cmd, nil
	})
	c, err := processcreds.NewProviderCommand(build).Retrieve(ctx)
	switch {
	case err == nil:
		return c, nil
	case cmd.ProcessState == nil:
		return c, fmt.Errorf("credential_process %s: %w", args[0], err)
	case !cmd.ProcessState.Success():
		said := kms.Printable(strings.TrimSpace(string(complaint.text)))
		return c, fmt.Errorf("credential_process %s: %s: %s", args[0], cmd.ProcessState, cmp.Or(said, "no message"))
	}
	// Do not return the SDK's error, because it quotes the output, including the secret.
	return c, fmt.Errorf("credential_process %s printed no JSON with Version 1, AccessKeyId and SecretAccessKey, or "+
		"its Expiration is not in RFC 3339 format", args[0])
}

// prefixWriter keeps only the first bytes that are written to it.
type prefixWriter struct{ text []byte }

func (h *prefixWriter) Write(p []byte) (int, error) {
	h.text = append(h.text, p[:min(len(p), 200-len(h.text))]...)
	return len(p), nil
}

// limitWriter fails once more than a given number of bytes have been written to it.
type limitWriter struct{ bytesLeft int }

func (l *limitWriter) Write(p []byte) (int, error) {
	if l.bytesLeft -= len(p); l.bytesLeft < 0 {
		return 0, errors.New("the output is too long")
	}
	return len(p), nil
}
