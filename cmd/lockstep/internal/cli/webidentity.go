package cli

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/internal/phrase"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

const (
	roleVariable      = "LOCKSTEP_ROLE"
	tokenFileVariable = "LOCKSTEP_WEB_IDENTITY_TOKEN_FILE"

	// defaultAccount is the default operator_account_id. A node does not tell anonymous callers the actual one.
	defaultAccount = "000000000000"
)

// roleARN returns the ARN of the role in LOCKSTEP_ROLE.
func (a *App) roleARN() string {
	role := a.Env(roleVariable)
	if strings.HasPrefix(role, "arn:") {
		return role
	}
	return "arn:aws:iam::" + cmp.Or(a.Account(), defaultAccount) + ":role/" + strings.TrimPrefix(role, "role/")
}

// webSession returns the client.Config.Session of an identity, or nil if it does not log in with a token file.
// Concurrent calls may each log in, so that none waits for another's unresponsive node.
func (a *App) webSession(id Identity) func(context.Context, *client.Client, string) (string, error) {
	if id.Source != roleVariable {
		return nil
	}
	sessions := cmp.Or(a.webSessions, new(sync.Map))
	key := [...]string{a.roleARN(), a.Env(tokenFileVariable), strings.Join(a.Addrs(), ",")}
	return func(ctx context.Context, c *client.Client, rejected string) (string, error) {
		cached, _ := sessions.Load(key)
		s, ok := cached.(*kms.SessionAnswer)
		if ok && string(s.SessionToken) != rejected && time.Until(s.Expiration) > time.Minute {
			return string(s.SessionToken), nil
		}
		sessions.Delete(key)
		s, err := a.logInWithTokenFile(ctx, c)
		if err != nil {
			return "", err
		}
		sessions.Store(key, s)
		return string(s.SessionToken), nil
	}
}

// logInWithTokenFile reads the file on every call, because its issuer rotates the token.
func (a *App) logInWithTokenFile(ctx context.Context, c *client.Client) (*kms.SessionAnswer, error) {
	file := a.Env(tokenFileVariable)
	switch {
	case file == "":
		return nil, fmt.Errorf("%s is set: also set %s to a file with an OIDC token", roleVariable, tokenFileVariable)
	case a.Env(roleVariable) == "":
		return nil, fmt.Errorf("%s is set: also set %s to a role's name or ARN", tokenFileVariable, roleVariable)
	case strings.HasPrefix(file, "eyJ") && strings.Count(file, ".") == 2: // An error about the file would print it.
		return nil, fmt.Errorf("%s contains a token, not a path: write the token to a file, and set the variable to "+
			"the file's path", tokenFileVariable)
	}
	token, err := a.ReadText(file)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", tokenFileVariable, err)
	}
	defer clear(token)
	token = bytes.TrimSpace(token)
	if len(token) == 0 {
		return nil, fmt.Errorf("%s is empty: write an OIDC token to it, or correct %s", file, tokenFileVariable)
	}
	host, _ := os.Hostname() // In a pod, this is the pod's name.
	s, err := c.AssumeRoleWithWebIdentity(ctx, &kms.AssumeRoleWithWebIdentityRequest{RoleARN: a.roleARN(),
		RoleSessionName: text.SessionName(cmp.Or(host, "lockstep")), WebIdentityToken: kms.SensitiveString(token)})
	if err != nil {
		return nil, fmt.Errorf("logging in as %s: %w%s", a.roleARN(), err, loginRemedy(err, file))
	}
	return s, nil
}

func loginRemedy(err error, file string) string {
	const otherAccount = "if the role is in another account, set LOCKSTEP_ACCOUNT or put the role's ARN in " +
		roleVariable
	switch kms.CodeOf(err) {
	case kms.CodeInvalidARN:
		return ": set " + roleVariable + " to the ARN that 'lockstep role get' shows"
	case kms.CodeAccessDenied:
		return ": check that the role exists and trusts the token's subject; " + otherAccount
	case kms.CodeInvalidIdentityToken:
		if strings.Contains(err.Error(), phrase.NotTrusted) { // The node uses one code for all faults of a token.
			return ": check the account's OIDC provider; " + otherAccount
		}
		return ": write a new token to " + file
	}
	return ""
}
