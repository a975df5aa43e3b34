package console

import (
	"net/url"
	"path"
	"strconv"

	"github.com/lockstep-kms/lockstep/api/names"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

// This file holds the pages of 'lockstep login'. They always go through the identity provider, and neither read nor set
// the console's session. So a sign-in with an access key, which may manage identities only here, never reaches the
// command line.
//
// The code travels from the browser to the command, and the command never asks for it. Whoever sends a person the link
// of a login of their own therefore gets nothing, even if the person confirms it.

// waitingCommand describes a 'lockstep login' that waits for its code.
type waitingCommand struct {
	Challenge string // PKCE, S256
	// Port and State say where on the browser's machine the command listens. Port is 0 if the person pastes the code.
	Port    uint16
	State   string
	Seconds uint16 // the duration that the command asks for; 0 is the role's longest
}

var (
	challengePattern = text.Pattern(`^[\w-]{43}$`)
	statePattern     = text.Pattern(`^[\w-]{16,64}$`)
)

// readCommand reads a waitingCommand from the address or the form.
func readCommand(v *visit) (*waitingCommand, error) {
	c := &waitingCommand{Challenge: v.Field("challenge"), State: v.Field("state")}
	port, portErr := strconv.ParseUint("0"+v.Field("port"), 10, 16)
	seconds, secondsErr := strconv.ParseUint("0"+v.Field("duration"), 10, 16)
	if c.Port, c.Seconds = uint16(port), uint16(seconds); c.Port == 0 {
		c.State = ""
	}
	wayBack := c.Port == 0 || c.Port >= 1024 && statePattern().MatchString(c.State)
	if portErr != nil || secondsErr != nil || !wayBack || !challengePattern().MatchString(c.Challenge) {
		return nil, kms.Errorf(kms.CodeInvalidRequest,
			"To use this page, run 'lockstep login' and open the complete URL that it prints.")
	}
	return c, nil
}

// returnURL returns the command's address. Only the port comes from the request, so the code cannot leave the machine.
func (c *waitingCommand) returnURL(name, value string) string {
	query := url.Values{"state": {c.State}, name: {value}}
	return "http://127.0.0.1:" + strconv.Itoa(int(c.Port)) + "/?" + query.Encode()
}

func beginLogin(v *visit) error {
	if v.isPost() { // answerLogin has failed.
		return v.Problem
	}
	c, err := readCommand(v)
	if err != nil {
		return err
	}
	if err = beginProviderSignIn(v, c); err != nil { // The command asks first, so that it does not wait in vain.
		v.w.Header().Set("Lockstep-Refusal", string(kms.CodeOf(err)))
	}
	return err
}

// askForConsent finishes the sign-in at the provider, and shows what the command would get.
func askForConsent(v *visit, c *waitingCommand, q *kms.FinishSignInRequest) error {
	if q.Challenge = c.Challenge; c.Seconds != 0 {
		q.DurationSeconds = new(int(c.Seconds))
	}
	pending, err := call[kms.PendingLogin](v, kms.OpPrepareLogin, q)
	if err != nil {
		return err
	}
	v.template = "login"
	v.Data["Command"], v.Data["Code"], v.Data["Person"] = c, string(pending.Code), pending.Person
	v.Data["Role"], v.Data["Account"] = path.Base(pending.RoleARN), names.SplitARN(pending.RoleARN).AccountID
	v.Data["Duration"] = text.Count(pending.DurationSeconds/60, "minute")
	if pending.DurationSeconds%3600 == 0 {
		v.Data["Duration"] = text.Count(pending.DurationSeconds/3600, "hour")
	}
	return nil
}

// answerLogin handles the person's answer to askForConsent.
func answerLogin(v *visit) error {
	c, err := readCommand(v)
	if err != nil {
		return err
	}
	name, value := "error", "access_denied"
	if v.Field("do") == "allow" {
		pending, err := call[kms.PendingLogin](v, kms.OpConfirmLogin,
			&kms.ConfirmLoginRequest{Code: kms.SensitiveString(v.Field("code")), Challenge: c.Challenge})
		if err != nil {
			return err
		}
		name, value = "code", string(pending.Code)
		v.Data["Code"] = value
	}
	if v.template = "login-code"; c.Port != 0 {
		v.redirectViaPage(c.returnURL(name, value)) // The Content-Security-Policy forbids a form to lead there.
	}
	return nil
}
