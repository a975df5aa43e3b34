package cli

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/kms"
)

// Operation pairs an operation with the client method that calls it.
type Operation[Request, Answer any] struct {
	op   *kms.Operation
	call Method[Request, Answer]
}

// NewOperation returns an Operation that has a response.
func NewOperation[Request, Answer any](op *kms.Operation, call Method[Request, Answer]) Operation[Request, Answer] {
	return Operation[Request, Answer]{op, call}
}

// NewEmptyOperation returns an Operation whose response is empty.
func NewEmptyOperation[Request any](op *kms.Operation, call func(*client.Client, context.Context, *Request,
	...client.Option) error) Operation[Request, kms.Empty] {
	return Operation[Request, kms.Empty]{op, NoResponse(call)}
}

// Command sets cmd up to call the operation o and print the response. Before the call, the callback fill copies the
// arguments into the request r. If cmd.Args is nil, the expected arguments are taken from cmd.Use.
func Command[Request, Answer any](a *App, cmd *cobra.Command, o Operation[Request, Answer], r *Request, fill func(args []string) error, table func(io.Writer, *Answer)) *cobra.Command {
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := fill(args); err != nil {
			return err
		}
		return Run(cmd.Context(), a, o.call, r, table)
	}
	return a.finishCommand(cmd, o.op)
}

// DocumentCommand is like Command, for a response that contains a JSON document such as a policy. Without -o json, the
// command prints the document itself instead of a table.
func DocumentCommand[Request, Answer any](a *App, cmd *cobra.Command, o Operation[Request, Answer], r *Request,
	fill func(args []string) error, document func(*Answer) string) *cobra.Command {
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := fill(args); err != nil {
			return err
		}
		return RunRaw(cmd.Context(), a, o.call, r, func(answer *Answer) []byte {
			return DocumentBytes(document(answer))
		})
	}
	return a.finishCommand(cmd, o.op)
}

// ListCommand sets cmd up to read and print all pages of the list operation o.
func ListCommand[Request, Answer, Entry any](a *App, cmd *cobra.Command, o Operation[Request, Answer], r *Request,
	page Page,
	fill func(args []string) error, parts func(*Answer) (*[]Entry, *string), table func(io.Writer, []Entry)) *cobra.Command {
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := fill(args); err != nil {
			return err
		}
		return List(cmd.Context(), a, o.call, r, page, parts, table)
	}
	PageFlags(cmd, page)
	return a.finishCommand(cmd, o.op)
}

func (a *App) finishCommand(cmd *cobra.Command, op *kms.Operation) *cobra.Command {
	if cmd.Args == nil {
		cmd.Args = Exactly(strings.Fields(cmd.Use)[1:]...)
	}
	if op.Mutates {
		a.WriteFlags(cmd)
	}
	return Calls(cmd, op.Name)
}

// PrintSentence returns a function that prints one sentence. Pass it as the table argument of Command for an operation
// whose response is empty.
func PrintSentence(sentence func() string) func(io.Writer, *kms.Empty) {
	return func(w io.Writer, _ *kms.Empty) { fmt.Fprintln(w, sentence()) }
}

// ArgsInto returns a function that stores a command's arguments, in order, in the given request fields. Pass it as the
// fill argument of Command.
func ArgsInto(to ...*string) func(args []string) error {
	return func(args []string) error {
		for i, p := range to {
			*p = args[i]
		}
		return nil
	}
}
