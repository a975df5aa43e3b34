package chaos

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/integration/chaos/check"
	"github.com/lockstep-kms/lockstep/kms"
)

const absent = "absent" // the value of a field that does not exist

// fieldsOf lists the fields of each kind of resource. Most share a record, so that a rejoin must compare within it.
var fieldsOf = map[string][]check.Field{
	"key": {{Name: "description", Values: []string{"a", "b", "c"}}, {Name: "tag", Values: []string{absent, "a", "b"}},
		{Name: "rotation", Values: []string{"0", "100", "200"}}},
	"expiring-key": {{Name: "state", Values: []string{"PendingDeletion", "Disabled", "Enabled"}, Ordered: true}},
	"secret": {{Name: "max_versions", Values: []string{"100", "10", "3"}, Ordered: true},
		{Name: "metadata", Values: []string{"a", "b", "c"}}},
	"user": {{Name: "policy", Values: []string{absent, "kms:Encrypt", "kms:*"}, Ordered: true},
		{Name: "access-key", Values: []string{absent, "Inactive", "Active"}, Ordered: true}},
	"alias":   {{Name: "target", Values: []string{absent, "a", "b"}}},
	"setting": {{Name: kms.SettingSiteAwayAfter, Values: []string{"1h", "2h", "3h"}}},
}

func errOf[T any](_ T, err error) error { return err }

// writeField changes a field from f.Now to v, with one call.
func (r *run) writeField(ctx context.Context, c *client.Client, s *resource, f *check.Field, v string) error {
	o, key := client.WaitNone(), &kms.KeyRequest{KeyID: s.id}
	number, _ := strconv.Atoi(v)
	target := map[string]string{"a": r.users.key, "b": r.users.probeKey}[v]
	switch name := f.Name; {
	case name == "description":
		return errOf(c.UpdateKeyDescription(ctx, &kms.UpdateKeyDescriptionRequest{KeyID: s.id, Description: v}, o))
	case name == "tag" && v == absent:
		return c.UntagResource(ctx, &kms.UntagResourceRequest{KeyID: s.id, TagKeys: []string{"team"}}, o)
	case name == "tag":
		return c.TagResource(ctx, &kms.TagResourceRequest{KeyID: s.id, Tags: map[string]string{"team": v}}, o)
	case name == "rotation" && number == 0:
		return errOf(c.DisableKeyRotation(ctx, key, o))
	case name == "rotation":
		q := &kms.EnableKeyRotationRequest{KeyID: s.id, RotationPeriodInDays: &number}
		return errOf(c.EnableKeyRotation(ctx, q, o))
	case v == "PendingDeletion":
		return errOf(c.ScheduleKeyDeletion(ctx, &kms.ScheduleKeyDeletionRequest{KeyID: s.id}, o))
	case v == "Enabled":
		return errOf(c.EnableKey(ctx, key, o))
	case f.Now == "PendingDeletion":
		return errOf(c.CancelKeyDeletion(ctx, key, o))
	case v == "Disabled":
		return errOf(c.DisableKey(ctx, key, o))
	case name == "max_versions":
		return c.UpdateSecret(ctx, &kms.UpdateSecretRequest{Name: s.Name, MaxVersions: &number}, o)
	case name == "metadata":
		return c.UpdateSecret(ctx, &kms.UpdateSecretRequest{Name: s.Name, Metadata: map[string]string{"team": v}}, o)
	case name == "policy" && v == absent:
		return c.DeleteUserPolicy(ctx, &kms.DeleteInlinePolicyRequest{Name: s.Name, PolicyName: "p"}, o)
	case name == "policy":
		text := `{"Version":"2012-10-17","Statement":{"Effect":"Allow","Resource":"*","Action":"` + v + `"}}`
		q := &kms.PutInlinePolicyRequest{Name: s.Name, PolicyName: "p", PolicyDocument: kms.PolicyDocument(text)}
		return c.PutUserPolicy(ctx, q, o)
	case name == "access-key" && s.id == "" && v == "Active":
		a, err := c.CreateAccessKey(ctx, &kms.IdentityRequest{Name: s.Name}, o)
		if err == nil {
			s.id = a.AccessKey.AccessKeyID
		}
		return err
	case name == "access-key" && f.Now == absent:
		return kms.Errorf(kms.CodeNotFound, "There is no access key to change.")
	case name == "access-key" && v == absent:
		return c.DeleteAccessKey(ctx, &kms.DeleteAccessKeyRequest{Name: s.Name, AccessKeyID: s.id}, o)
	case name == "access-key":
		q := &kms.UpdateAccessKeyRequest{Name: s.Name, AccessKeyID: s.id, Status: kms.AccessKeyStatus(v)}
		return errOf(c.UpdateAccessKey(ctx, q, o))
	case name == "target" && v == absent:
		return c.DeleteAlias(ctx, &kms.DeleteAliasRequest{AliasName: s.Name}, o)
	case name == "target" && f.Now == absent:
		return errOf(c.CreateAlias(ctx, &kms.CreateAliasRequest{AliasName: s.Name, TargetKeyID: target}, o))
	case name == "target":
		return errOf(c.UpdateAlias(ctx, &kms.UpdateAliasRequest{AliasName: s.Name, TargetKeyID: target}, o))
	}
	return errOf(c.PutSetting(ctx, &kms.PutSettingRequest{Name: f.Name, Value: v}, o))
}

// orZero replaces a missing answer with an empty one.
func orZero[T any](a *T, err error) (*T, error) {
	if codeOf(err) == kms.CodeNotFound {
		err = nil
	}
	return cmp.Or(a, new(T)), err
}

// readField returns the value of a field, or "" if it is absent.
func (r *run) readField(ctx context.Context, c *client.Client, s *resource, name string) (v string, _ error) {
	switch name {
	case "description", "state", "target":
		a, err := orZero(c.DescribeKey(ctx, &kms.DescribeKeyRequest{KeyID: cmp.Or(s.id, s.Name)}))
		return map[string]string{"description": a.Key.Description, "state": string(a.Key.KeyState),
			"target": map[string]string{r.users.key: "a", r.users.probeKey: "b"}[a.Key.KeyID]}[name], err
	case "tag":
		a, err := orZero(c.ListResourceTags(ctx, &kms.KeyListRequest{KeyID: s.id}))
		for _, tag := range a.Tags {
			v += tag.Value
		}
		return v, err
	case "rotation":
		a, err := orZero(c.GetKeyRotationStatus(ctx, &kms.KeyRequest{KeyID: s.id}))
		return fmt.Sprint(a.RotationPeriodInDays), err
	case "max_versions", "metadata":
		a, err := orZero(c.DescribeSecret(ctx, &kms.SecretRequest{Name: s.Name}))
		return map[string]string{"max_versions": fmt.Sprint(a.MaxVersions), "metadata": a.Metadata["team"]}[name], err
	case "policy":
		a, err := orZero(c.GetUserPolicy(ctx, &kms.GetInlinePolicyRequest{Name: s.Name, PolicyName: "p"}))
		for _, action := range []string{"kms:Encrypt", "kms:*"} {
			if strings.Contains(a.PolicyDocument, action) {
				v = action
			}
		}
		return v, err
	case "access-key":
		a, err := orZero(c.ListAccessKeys(ctx, &kms.IdentityRequest{Name: s.Name}))
		for _, key := range a.AccessKeys {
			v += string(key.Status)
		}
		return v, err
	}
	a, err := orZero(c.GetSetting(ctx, &kms.SettingRequest{Name: name}))
	return a.Value, err
}
