package console

import (
	"fmt"
	"path"
	"strings"

	"github.com/lockstep-kms/lockstep/api/allow"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

// offerRights loads the form that allows the use of a key or a folder.
func offerRights(v *visit, rights []string) {
	v.Data["Rights"] = rights
	loadPrincipals(v)
}

func allowKey(v *visit, id, page string) error {
	target, err := allow.Key(v.names(), id)
	if err != nil {
		return err
	}
	return changeRights(v, target, "key", id, page)
}

func allowFolder(v *visit) error {
	folder := v.Field("prefix")
	target, err := allow.Folder(v.names(), folder)
	if err != nil {
		return err
	}
	return changeRights(v, target, "secret", folder, v.SecretPage(folder))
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
	noun, _, _ := strings.Cut(splitARN(arn).resource, "/")
	c := allow.Change{Target: target, Noun: noun, Name: arn, Rights: v.Fields("to"), Remove: do == "disallow"}
	if noun != "user" && noun != "role" || len(c.Rights) == 0 {
		return kms.Errorf(kms.CodeValidation, "Name a user or a role, and tick at least one right.")
	}
	result, err := c.Apply(v.names())
	if err != nil {
		return err
	}
	done := "The " + noun + " " + path.Base(arn) + " may now " + strings.Join(result.Rights, " and ") + "."
	if len(result.Rights) == 0 {
		done = "The " + noun + " " + path.Base(arn) + " has none of the rights that this form gives."
	}
	done = strings.TrimSpace(done + " " + result.Warning)
	command := fmt.Sprintf("lockstep %s %s %s --%s %s --to %s", group, do, text.ShellWord(argument), noun,
		text.ShellWord(path.Base(arn)), text.ShellWord(strings.Join(c.Rights, ",")))
	if v.Region() != v.door.Regions[0] {
		command += " --region " + text.ShellWord(v.Region())
	}
	v.redirect(page, flashMessage{Text: done, Same: []equivalentCommand{{Name: group + " " + do, Command: command}}})
	return nil
}
