package client

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"strings"

	"github.com/lockstep-kms/lockstep/kms"
)

const (
	roleVariable      = "LOCKSTEP_ROLE"
	tokenFileVariable = "LOCKSTEP_WEB_IDENTITY_TOKEN_FILE"

	// defaultAccount is the default operator_account_id. A node does not tell anonymous callers the actual one.
	defaultAccount = "000000000000"
	maxTokenFile   = 1 << 20
)

// TokenFile describes a login with an OIDC token that is kept in a file, such as the service account token of a
// Kubernetes pod. [FromEnv] sets it up from the variables that are named below, and errors use those names.
type TokenFile struct {
	Path    string // LOCKSTEP_WEB_IDENTITY_TOKEN_FILE
	Role    string // LOCKSTEP_ROLE: a name or an ARN
	Account string // LOCKSTEP_ACCOUNT: the account of a role name; "" means 000000000000
	// ReadFile, if set, returns the content of Path. The result is wiped after use.
	ReadFile func(path string) ([]byte, error)
}

// RoleARN returns the ARN of the role.
func (f TokenFile) RoleARN() string {
	if strings.HasPrefix(f.Role, "arn:") {
		return f.Role
	}
	return "arn:aws:iam::" + cmp.Or(f.Account, defaultAccount) + ":role/" + strings.TrimPrefix(f.Role, "role/")
}

// Session returns a value for [Config.Session], which the clients of one cluster may share. It logs in at the first
// call, and renews the session before it expires or after it is rejected. Each login reads the file again. Concurrent
// calls share one login. The session is named after the host, which in a pod is the pod's name.
func (f TokenFile) Session() func(ctx context.Context, c *Client, rejected string) (string, error) {
	cache := &sessionCache{logIn: f.logIn, running: map[*routing]*login{}}
	return cache.token
}

func (f TokenFile) check() error {
	switch {
	case f.Path == "":
		return fmt.Errorf("%s is set: also set %s to a file with an OIDC token", roleVariable, tokenFileVariable)
	case f.Role == "":
		return fmt.Errorf("%s is set: also set %s to a role's name or ARN", tokenFileVariable, roleVariable)
	case strings.HasPrefix(f.Path, "eyJ") && strings.Count(f.Path, ".") == 2: // An error about the file would print it.
		return fmt.Errorf("%s contains a token, not a path: write the token to a file, and set the variable to "+
			"the file's path", tokenFileVariable)
	}
	return nil
}

func (f TokenFile) logIn(ctx context.Context, c *Client) (*kms.SessionAnswer, error) {
	if err := f.check(); err != nil {
		return nil, err
	}
	if f.ReadFile == nil {
		f.ReadFile = readToken
	}
	content, err := f.ReadFile(f.Path)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", tokenFileVariable, err)
	}
	defer clear(content)
	token := bytes.TrimSpace(content)
	if len(token) == 0 {
		return nil, fmt.Errorf("%s is empty: write an OIDC token to it, or correct %s", f.Path, tokenFileVariable)
	}

	host, _ := os.Hostname()
	s, err := c.AssumeRoleWithWebIdentity(ctx, &kms.AssumeRoleWithWebIdentityRequest{RoleARN: f.RoleARN(),
		RoleSessionName: kms.SessionName(cmp.Or(host, "lockstep")), WebIdentityToken: kms.SensitiveString(token)})
	if err != nil {
		return nil, fmt.Errorf("logging in as %s: %w%s", f.RoleARN(), err, f.remedy(err))
	}
	return s, nil
}

func readToken(path string) ([]byte, error) {
	token, err := readFile(path, maxTokenFile)
	if err != nil {
		return nil, fmt.Errorf("cannot read the file: %w", err)
	}
	return token, nil
}

func (f TokenFile) remedy(err error) string {
	const otherAccount = "if the role is in another account, set LOCKSTEP_ACCOUNT or put the role's ARN in " +
		roleVariable
	switch kms.CodeOf(err) {
	case kms.CodeInvalidARN:
		return ": set " + roleVariable + " to the ARN that 'lockstep role get' shows"
	case kms.CodeAccessDenied:
		return ": check that the role exists and trusts the token's subject; " + otherAccount
	}
	switch kms.ReasonOf(err) {
	case kms.ReasonUntrustedToken:
		return ": check the account's OIDC provider; " + otherAccount
	case kms.ReasonUnusableToken:
		return ": write a new token to " + f.Path
	}
	return ""
}
