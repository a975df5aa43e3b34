package cli

import (
	"fmt"
	"io"
	"os"

	"golang.org/x/term"

	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/auth/vocabulary"
	"github.com/lockstep-kms/lockstep/internal/awsenv"
	"github.com/lockstep-kms/lockstep/kms"
)

// Remark is like Warn for a text that only informs. With -o json it is dropped, because a program may take any output
// on standard error for a problem.
func (a *App) Remark(text string) {
	if !a.WantsJSON() {
		a.Warn(text)
	}
}

// Warn notes a text that SayRemarks prints in every output format: something may be wrong, or is left to do. A command
// that fails says none, because scripts expect a single line.
func (a *App) Warn(text string) {
	if a.stored != nil {
		a.stored.remarks = append(a.stored.remarks, text)
	}
}

// Progress returns the writer for progress reports. It is standard error, or with -o json discards them.
func (a *App) Progress() io.Writer {
	if a.WantsJSON() {
		return io.Discard
	}
	return a.Err
}

// Hint is like Remark for a text that would only repeat itself in a script's log, so it needs a terminal.
func (a *App) Hint(text string) {
	if f, ok := a.Err.(*os.File); ok && term.IsTerminal(int(f.Fd())) {
		a.Remark(text)
	}
}

// SayRemarks prints the remarks and warnings of a command that has succeeded.
func (a *App) SayRemarks() {
	if a.stored != nil {
		for _, text := range a.stored.remarks {
			a.Say(text)
		}
	}
}

// WarnOfAWSProfile says once if requests to a service such as "S3" do not go where the AWS profile says.
func (a *App) WarnOfAWSProfile(service string) {
	a.loadStored().warnOfAWS.Do(func() {
		if warning := awsenv.Env(a.Env).ProfileWarning(service, true); warning != "" {
			a.Say("Warning: " + warning + ".")
		}
	})
}

// MayReadForAdvice reports whether a command may make a request that only serves a remark. That needs a terminal: a
// job often lacks the permission, and each run would add a denial, or a read that nobody asked for, to the audit log.
func (a *App) MayReadForAdvice() bool { return a.Width() > 0 }

// RemarkFirstOnly is for a command about one node, which may have been given the addresses of several.
func (a *App) RemarkFirstOnly(remedy string) {
	if n := len(a.Addrs()); n > 1 {
		a.Remark(fmt.Sprintf("The request was sent only to the first of %d addresses. %s.", n, remedy))
	}
}

// ReadPolicyFor is like ReadPolicy for a document that is about to count. It remarks on what 'policy lint' warns of,
// and leaves errors to the cluster.
func (a *App) ReadPolicyFor(kind policy.Kind, file string) (kms.PolicyDocument, error) {
	text, err := a.ReadPolicy(file)
	if d, wrong := policy.Parse(kind, string(text)); err == nil && wrong == nil {
		for _, w := range policy.Lint(d, vocabulary.All()) {
			a.Warn(fmt.Sprintf("Warning for line %d of %s: %s", w.Line, inputName(file), w.Message))
		}
	}
	return text, err
}
