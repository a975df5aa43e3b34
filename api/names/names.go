// Package names turns what people type for a key, user, role, policy or action into what the API takes. The command
// line and the console both use it, so a name means the same everywhere. The API itself keeps AWS's strict forms.
//
// An ARN or an id always means itself, and a name with two meanings is refused.
package names

import (
	"cmp"
	"path"
	"strings"

	"github.com/lockstep-kms/lockstep/auth/builtin"
	"github.com/lockstep-kms/lockstep/auth/vocabulary"
	"github.com/lockstep-kms/lockstep/internal/listing"
	"github.com/lockstep-kms/lockstep/kms"
)

// Key returns the alias that a bare name stands for. Anything else stays as it is, for the cluster to judge.
func Key(typed string) string {
	id := strings.TrimPrefix(typed, "key/")
	if _, err := kms.ParseKeyRef(id); err == nil {
		return id
	}
	return Alias(typed)
}

// Alias adds the prefix of aliases to a name that lacks only that.
func Alias(typed string) string {
	alias := kms.AliasPrefix + strings.TrimPrefix(typed, kms.AliasPrefix)
	if _, err := kms.ParseKeyRef(alias); err != nil {
		return typed
	}
	return alias
}

// Action returns the policy action for a spelling such as decrypt or generate-data-key, and whether there is one.
func Action(typed string) (string, bool) {
	typed = cmp.Or(secretActions[typed], typed)
	for _, action := range vocabulary.Actions() {
		if _, name, _ := strings.Cut(action, ":"); Alike(typed, action) || Alike(typed, name) {
			return action, true
		}
	}
	return typed, false
}

var secretActions = map[string]string{"read": kms.OpGetSecret.Action, "get": kms.OpGetSecret.Action,
	"write": kms.OpPutSecret.Action, "put": kms.OpPutSecret.Action, "list": kms.OpListSecrets.Action}

var separators = strings.NewReplacer("-", "", "_", "")

// Alike reports whether two words differ at most in case, hyphens and underscores.
func Alike(a, b string) bool { return strings.EqualFold(separators.Replace(a), separators.Replace(b)) }

// Resolver looks names up with the permissions of the person who typed them.
type Resolver struct {
	Do  func(op *kms.Operation, request any) (any, error)
	Who *kms.CallerIdentityAnswer // asked for when it is first needed
}

// Call is like r.Do, with a typed response.
func Call[Answer any](r *Resolver, op *kms.Operation, request any) (*Answer, error) {
	answer, err := r.Do(op, request)
	if err != nil {
		return nil, err
	}
	return answer.(*Answer), nil
}

// Home returns the caller's partition and account.
func (r *Resolver) Home() (partition, account string, err error) {
	if r.Who == nil {
		if r.Who, err = Call[kms.CallerIdentityAnswer](r, kms.OpGetCallerIdentity, &kms.Empty{}); err != nil {
			return "", "", err
		}
	}
	partition, _, _ = strings.Cut(strings.TrimPrefix(r.Who.ARN, "arn:"), ":")
	return partition, r.Who.Account, nil
}

// arn returns the ARN of a resource of IAM or STS in the caller's account.
func (r *Resolver) arn(resource string) (string, error) {
	partition, account, err := r.Home()
	service := "iam"
	if strings.HasPrefix(resource, "assumed-role/") {
		service = "sts"
	}
	return "arn:" + partition + ":" + service + "::" + account + ":" + resource, err
}

func isARN(typed string) bool { return strings.HasPrefix(typed, "arn:") }

func isDenied(err error) bool { return kms.CodeOf(err) == kms.CodeAccessDenied }

func isMissing(err error) bool { return kms.CodeOf(err) == kms.CodeNotFound }

func errAmbiguous(typed string, meanings []string) error {
	return kms.Errorf(kms.CodeValidation, "%s is ambiguous: write %s.", kms.Printable(typed),
		strings.Join(meanings, " or "))
}

// Policy returns the ARN of a managed policy. The account's own policy wins over a built-in one of the same name.
func (r *Resolver) Policy(typed string) (string, error) {
	if isARN(typed) {
		return typed, nil
	}
	name := strings.TrimPrefix(typed, "policy/")
	plain, err := r.arn("policy/" + name)
	if err != nil || name != path.Base(name) {
		return plain, err
	}
	own, err := r.ownPolicy(name)
	partition, _, _ := r.Home() // The answer is known by now.
	switch p := builtin.Named(name); {
	case isDenied(err) && p != nil:
		return "", errAmbiguous(typed, []string{p.ARN(partition), plain})
	case isDenied(err):
		return plain, nil
	case own != "" || err != nil:
		return own, err
	case p != nil:
		return p.ARN(partition), nil
	}
	return "", kms.Errorf(kms.CodeNotFound, "There is no policy %s: see 'lockstep policy list'.", kms.Printable(name))
}

// ownPolicy searches the list, because a policy's ARN has a path that its name does not tell.
func (r *Resolver) ownPolicy(name string) (string, error) {
	q := &kms.ListRequest{Limit: 1000}
	list := func() (*kms.ListPoliciesAnswer, error) { return Call[kms.ListPoliciesAnswer](r, kms.OpListPolicies, q) }
	next := func(page *kms.ListPoliciesAnswer) string { return page.NextMarker }
	for page, err := range listing.Pages(&q.Marker, next, list) {
		if err != nil {
			return "", err
		}
		for _, p := range page.Policies {
			if strings.EqualFold(p.Name, name) {
				return p.ARN, nil
			}
		}
	}
	return "", nil
}

// KeyARN replaces an alias with the ARN of its key, for where the API takes no alias.
func (r *Resolver) KeyARN(key string) (string, error) {
	if ref, err := kms.ParseKeyRef(key); err != nil || ref.Alias == "" {
		return key, nil
	}
	answer, err := Call[kms.KeyAnswer](r, kms.OpDescribeKey, &kms.DescribeKeyRequest{KeyID: key})
	if err != nil {
		return "", err
	}
	return answer.Key.ARN, nil
}

// Resource returns the resource of a simulation. The action tells what a bare name is the name of.
func (r *Resolver) Resource(action, typed string) (string, error) {
	service, _, _ := strings.Cut(action, ":")
	switch {
	case service == "kms" && strings.Contains(typed, ":alias/") && !strings.HasSuffix(action, "Alias"):
		return r.KeyARN(typed)
	case typed == "" || typed == "*" || isARN(typed):
		return typed, nil
	case service == "kv":
		return typed, nil // Only a node knows the default region, so it completes the name of a secret.
	case service == "kmip":
		return r.object(typed)
	case service == "sts":
		return r.Identity("role", typed)
	case service == "iam" && strings.HasPrefix(typed, "policy/"):
		return r.Policy(typed)
	case service == "iam":
		return r.Principal(typed)
	}
	return Key(typed), nil
}

// object returns the ARN for a KMIP scope, or for SCOPE/ID.
func (r *Resolver) object(typed string) (string, error) {
	scope, id, _ := strings.Cut(typed, "/")
	if _, err := kms.ParseKeyRef(scope); err == nil && scope == typed {
		return "", kms.Errorf(kms.CodeValidation, "Specify a KMIP object with its scope, as SCOPE/%s.", typed)
	}
	partition, account, err := r.Home()
	return kms.ObjectARN(partition, account, scope, id), err
}
