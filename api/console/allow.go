package console

import (
	"fmt"
	"path"
	"strings"

	"github.com/lockstep-kms/lockstep/api/allow"
	"github.com/lockstep-kms/lockstep/api/names"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

// offerRights loads the form that allows the use of a key, a secret or a folder.
func offerRights(v *visit, rights []string) {
	if !v.MayAllow() {
		return
	}
	v.Data["Rights"] = rights
	if loadPrincipals(v); !v.may(kms.OpListGroups) {
		return
	}
	a, err := call[kms.ListGroupsAnswer](v, kms.OpListGroups, &kms.ListRequest{Limit: principalsOffered})
	if err == nil {
		v.Data["OfferedGroups"] = a.Groups
	}
}

func allowKey(v *visit, id, page string) error {
	target, err := allow.Key(v.names(), id)
	if err != nil {
		return err
	}
	return changeRights(v, target, "key", id, page)
}

func allowFolder(v *visit) error { return allowSecrets(v, v.Field("prefix")) }

func allowSecrets(v *visit, name string) error {
	target, err := allow.Secrets(v.names(), name)
	if err != nil {
		return err
	}
	return changeRights(v, target, "secret", name, v.SecretPage(name))
}

func changeRights(v *visit, target *allow.Target, group, argument, page string) error {
	do := v.Field("do")
	if do != "allow" && do != "disallow" {
		return errUnknownForm()
	}
	arn, err := v.principalARN(v.Field("who"))
	if err != nil {
		return err
	}
	noun, _, _ := strings.Cut(names.SplitARN(arn).Resource, "/")
	c := allow.Change{Target: target, Noun: noun, Name: arn, Rights: v.Fields("to"), Remove: do == "disallow"}
	if _, known := identityKinds[noun]; !known || len(c.Rights) == 0 {
		return kms.Errorf(kms.CodeValidation, "Enter a user, group or role, and select at least one permission.")
	}
	result, err := c.Apply(v.names())
	if err != nil {
		return err
	}
	done := "The " + noun + " " + path.Base(arn) + " may now " + strings.Join(result.Rights, " and ") + "."
	if len(result.Rights) == 0 {
		done = "The " + noun + " " + path.Base(arn) + " no longer has any permissions granted through this form."
	}
	done = strings.TrimSpace(done + " " + result.Warning)
	command := fmt.Sprintf("lockstep %s %s %s --%s %s --to %s", group, do, text.ShellWord(argument), noun,
		text.ShellWord(path.Base(arn)), text.ShellWord(strings.Join(c.Rights, ",")))
	if v.Region() != v.door.Regions[0] {
		command += " --region " + text.ShellWord(v.Region())
	}
	v.redirect(page, flashMessage{Text: done, Bad: c.Remove && result.Warning != "",
		Same: []equivalentCommand{{Name: group + " " + do, Command: command}}})
	return nil
}
