package cli

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/internal/jsoncheck"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

// Print prints a command's result. With -o json it writes v as JSON. Otherwise the callback table writes tab-separated
// columns, and Print aligns them and fits them to a terminal. Invisible characters are escaped.
func (a *App) Print(v any, table func(w io.Writer)) error {
	if a.output == "json" {
		return PrintJSON(a.Out, v)
	}
	return writeTable(a.Out, a.Width(), a.aimed(table))
}

// PrintNotes is like Print, for the prose that follows a table. It writes to standard error, so that a script does not
// parse the prose as rows. With -o json it writes nothing.
func (a *App) PrintNotes(notes func(w io.Writer)) {
	if !a.WantsJSON() {
		a.Show(notes)
	}
}

// Show is like PrintNotes, for what the user must see in any output format, such as the subject of a question.
func (a *App) Show(notes func(w io.Writer)) {
	_ = writeTable(a.Err, a.Width(), a.aimed(notes)) // There is nowhere to report a failure.
}

// Draw is like Print, for output that is redrawn repeatedly. The parameter clear is written first, to erase the
// previous output. On a terminal, lines end with CRLF, as raw mode requires.
func (a *App) Draw(clear string, table func(w io.Writer)) error {
	var b bytes.Buffer
	if err := writeTable(&b, a.Width(), a.aimed(table)); err != nil {
		return err
	}
	drawn := b.String()
	if a.Width() > 0 {
		drawn = strings.ReplaceAll(drawn, "\n", "\r\n")
	}
	_, err := io.WriteString(a.Out, clear+drawn)
	return err
}

func writeTable(out io.Writer, width int, table func(w io.Writer)) error {
	p := page{width: width}
	var b bytes.Buffer
	if table(&p); width > 0 {
		b.WriteString(p.fit(width))
	} else {
		w := tabwriter.NewWriter(&b, 0, 4, columnGap, ' ', 0)
		_, _ = p.WriteTo(w) // Writing to memory cannot fail.
		w.Flush()
	}
	_, err := out.Write(text.EscapeInvisible(b.Bytes()))
	return err
}

// PrintJSON writes v, indented.
func PrintJSON(w io.Writer, v any) error {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	e.SetIndent("", "  ")
	if err := e.Encode(v); err != nil {
		return err
	}
	_, err := w.Write(text.EscapeInvisible(b.Bytes()))
	return err
}

// PrintChanged is like Print, for the result of a change. After printing, it returns an error if meta says that some
// nodes have not confirmed the change. Those nodes may still serve from the old state.
func (a *App) PrintChanged(v any, meta *client.Meta, table func(w io.Writer)) error {
	v = withList(v, "skipped_versions", meta.SkippedVersions)
	if err := a.Print(WithAwaited(v, meta), table); err != nil {
		return err
	}
	if meta.Warning != "" {
		a.Say("Warning: " + meta.Warning)
	}
	for _, n := range meta.SkippedVersions {
		a.Say(fmt.Sprintf("Warning: version %d did not exist and was skipped.", n))
	}
	switch {
	case len(meta.Awaiting) > 0:
		who := append([]string{strings.Join(meta.Awaiting, ", ")}, describeAwaited(meta.AwaitingSites)...)
		return fmt.Errorf("the change was committed, but these nodes may still use the old state: %s",
			strings.Join(who, "; "))
	case meta.Awaiting != nil:
		return errors.New("the change was committed, but some nodes may not have applied it yet " +
			"(it is unknown which ones)")
	default:
		a.SayAwaited(meta)
		return nil
	}
}

// Row writes the cells of one table row.
func Row(w io.Writer, cells ...any) {
	for i, c := range cells {
		if i > 0 {
			fmt.Fprint(w, "\t")
		}
		fmt.Fprint(w, Cell(formatCell(c)))
	}
	fmt.Fprintln(w)
}

// Cell formats s for a table cell. It quotes s if s contains characters that would break the layout.
func Cell(s string) string {
	if strings.ContainsFunc(s, text.IsInvisible) {
		return strconv.QuoteToGraphic(s)
	}
	return s
}

func formatCell(c any) string {
	switch c := c.(type) {
	case time.Time:
		return c.UTC().Format(time.RFC3339)
	case bool:
		if c {
			return "yes"
		}
		return "no"
	case *time.Time:
		if c == nil {
			return "-"
		}
		return formatCell(*c)
	case []byte:
		return base64.StdEncoding.EncodeToString(c)
	default:
		if s := fmt.Sprint(c); s != "" {
			return s
		}
		return "-"
	}
}

// Pairs writes a table of two columns. The cells alternate between a name and its value.
func Pairs(w io.Writer, cells ...any) {
	for i := 0; i+1 < len(cells); i += 2 {
		Row(w, cells[i], cells[i+1])
	}
}

// NonZeroPairs is like Pairs, but skips values that are empty, false, zero or nil.
func NonZeroPairs(w io.Writer, cells ...any) {
	for i := 0; i+1 < len(cells); i += 2 {
		if v := reflect.ValueOf(cells[i+1]); v.IsValid() && !v.IsZero() {
			Row(w, cells[i], cells[i+1])
		}
	}
}

// DocumentPair is NonZeroPairs for a JSON document. It is indented on a terminal, and on one line for programs.
func DocumentPair(w io.Writer, name, document string) {
	var b bytes.Buffer
	raw := bytes.TrimSpace([]byte(document))
	if p, ok := w.(*page); ok && p.width > 0 && json.Indent(&b, raw, "  ", "  ") == nil {
		fmt.Fprintf(w, "%s\n  %s\n", name, &b)
		return
	}
	if json.Compact(&b, raw) == nil {
		document = b.String()
	}
	NonZeroPairs(w, name, document)
}

// JoinWords joins a list with commas.
func JoinWords[T ~string](list []T) string {
	var b strings.Builder
	for i, s := range list {
		if i > 0 {
			b.WriteString(", ")
		}
		b.WriteString(string(s))
	}
	return b.String()
}

// maxInputBytes limits the bytes that a command reads from a file or standard input. The largest expected input is a
// ciphertext of 512 KiB in base64.
const maxInputBytes = 1 << 20

// ErrInputTooLarge is the error of ReadInput for more than it reads. A command with a lower limit of its own names that
// limit instead.
var ErrInputTooLarge = fmt.Errorf("the input is larger than %d bytes", maxInputBytes)

// WantsJSON reports whether responses are printed as JSON.
func (a *App) WantsJSON() bool { return a.output == "json" }

// TakeOutput reports whether --output names a format that only this command has. Call it once, before Connect.
func (a *App) TakeOutput(format string) bool {
	if a.output != format {
		return false
	}
	a.output = "table"
	return true
}

// ReadInput returns the content of file, or of standard input when file is empty or "-".
func (a *App) ReadInput(file string) ([]byte, error) {
	r := a.In
	if file != "" && file != "-" {
		f, err := os.Open(file)
		if err != nil {
			return nil, err
		}
		defer f.Close()
		r = f
	} else if a.CanAsk() {
		fmt.Fprintln(a.Err, "Reading from the terminal. Press Ctrl-D to end the input.")
	}
	b, err := io.ReadAll(io.LimitReader(r, maxInputBytes+1))
	if err != nil {
		return nil, err
	}
	if len(b) > maxInputBytes {
		return nil, ErrInputTooLarge
	}
	if r == a.In && a.CanAsk() && slices.ContainsFunc(bytes.Split(b, []byte("\n")), isCutShort) {
		clear(b)
		return nil, fmt.Errorf("the terminal cut a line short after %d bytes: use a file or a pipe", terminalLineBytes)
	}
	return b, nil
}

// terminalLineBytes is where Linux silently cuts a line that a terminal shows while it is entered.
const terminalLineBytes = 4095

func isCutShort(line []byte) bool { return len(line) == terminalLineBytes }

// ReadText is like ReadInput, but converts the content to UTF-8 and removes byte order marks. ReadPEM does the same for
// a file of PEM blocks, and rejects a damaged block.
func (a *App) ReadText(file string) ([]byte, error) { return a.readDecoded(file, text.Decode) }
func (a *App) ReadPEM(file string) ([]byte, error)  { return a.readDecoded(file, text.StrictPEM) }

func (a *App) readDecoded(file string, decode func([]byte) ([]byte, error)) ([]byte, error) {
	raw, err := a.ReadInput(file)
	if err != nil {
		return nil, err
	}
	defer clear(raw)
	b, err := decode(raw)
	if err != nil {
		return nil, fmt.Errorf("%s %w", inputName(file), err)
	}
	return b, nil
}

func inputName(file string) string {
	if file == "" || file == "-" {
		return "standard input"
	}
	return file
}

// ReadPolicy returns the policy document in file, or on standard input if file is empty or "-". It does not reformat
// the document, so that positions in error messages match the file.
func (a *App) ReadPolicy(file string) (kms.PolicyDocument, error) {
	b, err := a.ReadText(file)
	name := inputName(file)
	switch {
	case err != nil:
		return "", err
	case len(bytes.TrimSpace(b)) == 0:
		return "", fmt.Errorf("%s contains no policy document", name)
	case !utf8.Valid(b):
		return "", fmt.Errorf("%s %w", name, jsoncheck.UTF8(b))
	}
	return kms.PolicyDocument(b), nil
}

// DocumentBytes prepares a JSON document for printing. It escapes invisible characters and adds a final newline if
// there is none, but does not reformat the document.
func DocumentBytes(document string) []byte {
	return text.EscapeInvisible([]byte(strings.TrimSuffix(document, "\n") + "\n"))
}

// DecodeBase64 decodes standard base64, ignoring spaces and newlines.
func DecodeBase64(b []byte) ([]byte, error) {
	b, err := text.Decode(b)
	if err != nil {
		return nil, fmt.Errorf("the input %w", err)
	}
	defer clear(b)
	out, err := base64.StdEncoding.DecodeString(string(bytes.Join(bytes.Fields(b), nil)))
	if err != nil {
		return nil, fmt.Errorf("the input is not standard base64")
	}
	return out, nil
}

// Base64OrBytes returns the ciphertext, signature or MAC in b, which holds either base64 or raw bytes.
func Base64OrBytes(b []byte) ([]byte, error) {
	out, err := DecodeBase64(b)
	if err != nil && bytes.ContainsFunc(b, func(r rune) bool { return r == utf8.RuneError || r < ' ' && !unicode.IsSpace(r) }) {
		return b, nil
	}
	return out, err
}

// ParseContext turns NAME=VALUE flags into an encryption context.
func (a *App) ParseContext(given []string) (map[string]string, error) {
	for _, pair := range given {
		if !utf8.ValidString(pair) { // Refusing it would lock users out of their existing ciphertexts.
			a.Warn(fmt.Sprintf("Warning: the encryption context %q is not UTF-8. Each invalid byte was replaced "+
				"with U+FFFD, so contexts that differ only in such bytes are the same. Use UTF-8 for new data.", pair))
		}
	}
	return parsePairs("encryption context", given)
}

// ParseTags turns NAME=VALUE arguments into tags.
func ParseTags(given []string) (map[string]string, error) { return parsePairs("tag", given) }

func parsePairs(what string, given []string) (map[string]string, error) {
	if len(given) == 0 {
		return nil, nil
	}
	pairs := map[string]string{}
	for _, kv := range given {
		name, value, ok := strings.Cut(kv, "=")
		if _, twice := pairs[name]; !ok || twice {
			return nil, UsageErrorf("the %s %q must be NAME=VALUE with a unique name", what, kv)
		}
		pairs[name] = value
	}
	return pairs, nil
}

// FormatContext formats an encryption context on one line.
func FormatContext(context map[string]string) string {
	var list []string
	for _, name := range slices.Sorted(maps.Keys(context)) {
		list = append(list, name+"="+context[name])
	}
	return strings.Join(list, ", ")
}
