package cli

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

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
	if len(a.typedAhead) > 0 {
		typed := a.typedAhead[0]
		a.typedAhead = a.typedAhead[1:]
		fmt.Fprintln(a.Err)
		return strings.TrimSpace(typed), nil
	}
	typed, err := bufio.NewReader(a.In).ReadString('\n')
	if err != nil && typed == "" {
		return "", err
	}
	return strings.TrimSpace(typed), nil
}

// TypeAhead keeps lines that a hidden prompt has read beyond its own input, as the responses to later calls of Ask.
// A program that drives a terminal may send all its responses at once.
func (a *App) TypeAhead(lines []byte) {
	for line := range strings.Lines(string(lines)) {
		a.typedAhead = append(a.typedAhead, line)
	}
}

// Confirm shows a text on the terminal, and asks the user to type yes to do an action.
func (a *App) Confirm(text, action string) (bool, error) {
	typed, err := a.Ask(text + "Type yes to " + action + ": ")
	if errors.Is(err, io.EOF) { // Ctrl-D means no, and does not end the line.
		fmt.Fprintln(a.Err)
		return false, nil
	}
	return typed == "yes", err
}

// ConfirmChanges shows the changes on the terminal and asks for confirmation. Without a terminal, it returns false.
func (a *App) ConfirmChanges(changes func(io.Writer), warning, action string) (bool, error) {
	if !a.CanAsk() {
		return false, nil
	}
	a.aimed(changes)(a.Err)
	return a.Confirm("\n"+warning, action)
}

// PrintIfSlow prints text after three seconds, to tell the user why a command is taking long. Calling the returned
// function before then cancels the message. Without a terminal, nothing is printed.
func (a *App) PrintIfSlow(text string) (done func()) { return a.printIfSlow(a.Progress(), text) }

// PromptIfSlow is like PrintIfSlow for a text that asks the user to act. It is also printed with -o json.
func (a *App) PromptIfSlow(text string) (done func()) { return a.printIfSlow(a.Err, text) }

func (a *App) printIfSlow(w io.Writer, text string) (done func()) {
	if !a.CanAsk() {
		return func() {}
	}
	told := make(chan struct{})
	timer := time.AfterFunc(3*time.Second, func() { fmt.Fprintln(w, text); close(told) })
	return func() {
		if !timer.Stop() {
			<-told
		}
	}
}
