package cli

import (
	"bufio"
	"fmt"
	"os"
	"strings"

	"golang.org/x/term"
)

// CanAsk reports whether standard input is a terminal, so that Ask can prompt the user. Scripts are not prompted.
func (a *App) CanAsk() bool {
	f, ok := a.In.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// Ask prompts on the terminal and returns the line that the user types.
func (a *App) Ask(question string) (string, error) {
	fmt.Fprint(a.Err, a.Aim(question))
	typed, err := bufio.NewReader(a.In).ReadString('\n')
	if err != nil && typed == "" {
		return "", err
	}
	return strings.TrimSpace(typed), nil
}

// Confirm shows a text on the terminal, and asks the user to type yes to do an action.
func (a *App) Confirm(text, action string) (bool, error) {
	typed, err := a.Ask(text + "Type yes to " + action + ": ")
	return typed == "yes", err
}
