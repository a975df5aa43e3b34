package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"reflect"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/internal/listing"
	"github.com/lockstep-kms/lockstep/kms"
)

// Method is the signature of the client method for one operation.
type Method[Request, Answer any] = func(*client.Client, context.Context, *Request, ...client.Option) (*Answer, error)

// NoResponse adapts a client method that returns only an error to a Method.
func NoResponse[Request any](method func(*client.Client, context.Context, *Request,
	...client.Option) error) Method[Request, kms.Empty] {
	return func(c *client.Client, ctx context.Context, r *Request, opts ...client.Option) (*kms.Empty, error) {
		return &kms.Empty{}, method(c, ctx, r, opts...)
	}
}

// NoRequest adapts a client method that takes no request to a Method.
func NoRequest[Answer any](call func(*client.Client, context.Context, ...client.Option) (
	*Answer, error)) Method[kms.Empty, Answer] {
	return func(c *client.Client, ctx context.Context, _ *kms.Empty, opts ...client.Option) (*Answer, error) {
		return call(c, ctx, opts...)
	}
}

// Run connects as the flags specify, calls one operation and prints its response.
func Run[Request, Answer any](ctx context.Context, a *App, method Method[Request, Answer], r *Request, table func(io.Writer, *Answer)) error {
	c, err := a.Connect()
	if err != nil {
		return err
	}
	return Call(ctx, a, c, method, r, table)
}

// Call is like Run, but uses an existing client.
func Call[Request, Answer any](ctx context.Context, a *App, c *client.Client, method Method[Request, Answer], r *Request, table func(io.Writer, *Answer)) error {
	return call(ctx, a, c, method, r, func(answer *Answer, meta *client.Meta) error {
		return a.PrintChanged(answer, meta, func(w io.Writer) { table(w, answer) })
	})
}

// RunRaw is like Run for a response that consists of bytes. Unless -o json is given, the bytes are written unchanged.
func RunRaw[Request, Answer any](ctx context.Context, a *App, method Method[Request, Answer], r *Request, content func(*Answer) []byte) error {
	c, err := a.Connect()
	if err != nil {
		return err
	}
	return CallRaw(ctx, a, c, method, r, content)
}

// CallRaw is like RunRaw, but uses an existing client.
func CallRaw[Request, Answer any](ctx context.Context, a *App, c *client.Client, method Method[Request, Answer], r *Request, content func(*Answer) []byte) error {
	return call(ctx, a, c, method, r, func(answer *Answer, _ *client.Meta) error {
		if a.WantsJSON() {
			return PrintJSON(a.Out, answer)
		}
		_, err := a.Out.Write(content(answer))
		return err
	})
}

func call[Request, Answer any](ctx context.Context, a *App, c *client.Client, method Method[Request, Answer], r *Request, done func(*Answer, *client.Meta) error) error {
	opts, meta, err := a.WriteOptions()
	if err != nil {
		return err
	}
	if !isUTF8(reflect.ValueOf(r)) {
		return errors.New("an argument or a file is not UTF-8 (it may be Latin-1): convert it to UTF-8")
	}
	answer, err := method(c, ctx, r, opts...)
	if kms.CodeOf(err) == kms.CodeDryRun { // Only a dry run that would succeed gets this code.
		return a.Print(map[string]bool{"would_succeed": true}, func(w io.Writer) {
			fmt.Fprintln(w, "The request would succeed; nothing was done.")
		})
	}
	if err != nil {
		return err
	}
	return done(answer, meta)
}

// isUTF8 reports whether the text in a request is UTF-8. Encoding it as JSON would silently replace any other byte. An
// encryption context is exempt, because ciphertexts exist that are bound to such a replacement.
func isUTF8(v reflect.Value) bool {
	valid := true
	switch v = reflect.Indirect(v); v.Kind() {
	case reflect.String:
		return utf8.ValidString(v.String())
	case reflect.Struct:
		for field, value := range v.Fields() {
			valid = valid && (!field.IsExported() || strings.Contains(field.Name, "EncryptionContext") || isUTF8(value))
		}
	case reflect.Map, reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			return true
		}
		for key, value := range v.Seq2() {
			valid = valid && isUTF8(key) && isUTF8(value)
		}
	}
	return valid
}

// Page points to the Limit and Marker fields of a list request. The marker says where a listing continues.
type Page struct {
	Limit  *int
	Marker *string
}

// PageFlags defines the --limit and --marker flags of a listing command.
func PageFlags(cmd *cobra.Command, p Page) {
	cmd.Flags().IntVar(p.Limit, "limit", 0, "maximum number of results (default: all)")
	cmd.Flags().StringVar(p.Marker, "marker", "", "continue a listing truncated by --limit")
}

// List reads all pages, or only one page if a limit is given, and prints the entries. The callback parts returns
// pointers to a response's entries and to its next marker.
func List[Request, Answer, Entry any](ctx context.Context, a *App, method Method[Request, Answer], r *Request, p Page,
	parts func(*Answer) (*[]Entry, *string), table func(io.Writer, []Entry)) error {
	c, err := a.Connect()
	if err != nil {
		return err
	}
	var last *Answer
	entries := []Entry{}
	markerOf := func(page *Answer) string {
		_, next := parts(page)
		return *next
	}
	for last, err = range Pages(ctx, c, method, r, p.Marker, markerOf) {
		if err != nil {
			return err
		}
		list, _ := parts(last)
		entries = append(entries, *list...)
		if *p.Limit > 0 {
			break
		}
	}
	list, next := parts(last)
	*list = entries
	return a.Print(last, func(w io.Writer) {
		table(w, entries)
		if *next != "" {
			fmt.Fprintf(w, "There is more: --marker %s\n", *next)
		}
	})
}

// Pages yields the pages of a list operation. marker points to the marker of the request r.
func Pages[Request, Answer any](ctx context.Context, c *client.Client, method Method[Request, Answer], r *Request,
	marker *string, next func(*Answer) string, opts ...client.Option) iter.Seq2[*Answer, error] {
	return listing.Pages(marker, next, func() (*Answer, error) { return method(c, ctx, r, opts...) })
}
