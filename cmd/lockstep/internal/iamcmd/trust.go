package iamcmd

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

// trustFlags describe the usual trust policy for an OpenID Connect issuer.
type trustFlags struct {
	issuer   string
	subjects []string
}

func (t *trustFlags) define(cmd *cobra.Command) {
	cmd.Flags().StringVar(&t.issuer, "issuer", "", "`URL` of the OpenID Connect provider to trust")
	cmd.Flags().StringArrayVar(&t.subjects, "subject", nil, "`subject` to trust, with wildcards * and ?, repeatable")
	cmd.MarkFlagsRequiredTogether("issuer", "subject")
}

// readTrust returns the trust policy that the flags describe, or the one in a file if they were not given.
func (a commands) readTrust(ctx context.Context, t trustFlags, file string) (kms.PolicyDocument, error) {
	switch {
	case t.subjects == nil:
		return a.ReadPolicyFor(policy.TrustPolicy, file)
	case file != "":
		return "", cli.UsageErrorf("specify either a trust policy file or --issuer, not both")
	case t.issuer == "" || slices.Contains(t.subjects, ""):
		return "", cli.UsageErrorf("--issuer and --subject must not be empty")
	}
	provider, err := a.findProvider(ctx, t.issuer)
	if err != nil {
		return "", err
	}
	for _, subject := range t.subjects {
		if strings.Contains(subject, ",") { // It is not split, because a distinguished name has commas.
			a.Warn(fmt.Sprintf("Warning: %q is trusted as one subject. To trust several, repeat --subject.", subject))
		}
	}
	document := kms.PolicyDocument(webTrust(provider, t.subjects))
	if open := policy.OpenTrust(string(document)); open != nil { // A node of release 9 would store it.
		return "", kms.Errorf(kms.CodeMalformedPolicy, "%s", open[0])
	}
	return document, nil
}

func (a commands) findProvider(ctx context.Context, issuer string) (*kms.OIDCProviderEntry, error) {
	c, err := a.Connect()
	if err != nil {
		return nil, err
	}
	_, name, isURL := strings.Cut(issuer, "://")
	if !isURL {
		name = issuer
	}
	answer, err := c.GetOpenIDConnectProvider(ctx, &kms.ProviderRequest{Provider: name})
	if kms.CodeOf(err) == kms.CodeNotFound { // Only some issuers end in a slash.
		var hadSlash bool
		if name, hadSlash = strings.CutSuffix(name, "/"); !hadSlash {
			name += "/"
		}
		answer, err = c.GetOpenIDConnectProvider(ctx, &kms.ProviderRequest{Provider: name})
	}
	switch {
	case kms.CodeOf(err) == kms.CodeNotFound:
		return nil, kms.Errorf(kms.CodeNotFound, "The account has no provider for this issuer. Check the URL with "+
			"'lockstep oidc-provider list', or run 'lockstep oidc-provider create %s --client-id AUDIENCE'.",
			text.ShellWord(issuer))
	case err != nil:
		return nil, err
	case len(answer.Provider.ClientIDList) == 0:
		return nil, fmt.Errorf("the provider has no audience configured: run "+
			"'lockstep oidc-provider add-client-id %s AUDIENCE'", text.ShellWord(name))
	}
	return &answer.Provider, nil
}

// webTrust returns a trust policy for some subjects and the provider's current audiences. It tests oaud, because the
// key aud holds the azp claim of a token that has one.
func webTrust(p *kms.OIDCProviderEntry, subjects []string) string {
	type object = map[string]any
	_, issuer, _ := strings.Cut(p.ARN, ":oidc-provider/")
	claim := func(name string, values []string) object {
		var escaped []string
		for _, v := range values {
			escaped = append(escaped, strings.ReplaceAll(v, "$", "${$}"))
		}
		return object{issuer + ":" + name: escaped}
	}
	operator := "StringEquals"
	if strings.ContainsAny(strings.Join(subjects, ""), "*?") {
		operator = "StringLike"
	}
	document, _ := json.Marshal(object{"Version": "2012-10-17", "Statement": []object{{ // Strings always encode.
		"Effect": "Allow", "Action": kms.OpAssumeRoleWithWebIdentity.Action, "Principal": object{"Federated": p.ARN},
		"Condition": object{
			operator:                   claim("sub", subjects),
			"ForAnyValue:StringEquals": claim("oaud", p.ClientIDList),
		}}}})
	return string(document)
}

func claimTagFlag(cmd *cobra.Command) *[]string {
	return cmd.Flags().StringArray("claim-tag", nil, "copy a token claim into a session tag, as `TAG=CLAIM`; "+
		"repeatable")
}

// parseClaimTags returns an empty map for a single empty value, which removes all claim tags.
func parseClaimTags(given []string) (map[string]string, error) {
	if slices.Equal(given, []string{""}) {
		return map[string]string{}, nil
	}
	return cli.ParseTags(given)
}
