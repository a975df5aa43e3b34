package console

import (
	"path"
	"strings"

	"github.com/lockstep-kms/lockstep/api/allow"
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
	return changeRights(v, target, page)
}

func allowFolder(v *visit) error {
	folder := v.Field("prefix")
	target, err := allow.Folder(v.names(), folder)
	if err != nil {
		return err
	}
	return changeRights(v, target, v.SecretPage(folder))
}

func changeRights(v *visit, target *allow.Target, page string) error {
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
	r := v.names()
	r.Do = func(op *kms.Operation, request any) (any, error) {
		if op.Mutates {
			v.showEquivalent(op, request)
		}
		return v.do(op, request)
	}
	result, err := c.Apply(r)
	if err != nil {
		return err
	}
	done := "The " + noun + " " + path.Base(arn) + " may " + strings.Join(result.Rights, " and ") + "."
	if len(result.Rights) == 0 {
		done = "The " + noun + " " + path.Base(arn) + " no longer has these rights."
	}
	if !result.Checked {
		done += " " + allow.Unchecked
	}
	v.redirect(page, flashMessage{Text: done, Same: v.Same})
	return nil
}
