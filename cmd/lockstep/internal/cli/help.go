package cli

import (
	"cmp"
	"io"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

const (
	helpWidth     = 80 // help is narrower on a narrower terminal, but never wider, because long lines are hard to read
	minHelpWidth  = 50
	maxLabelWidth = 28 // the text of a longer flag begins on the next line
)

// Section is a titled list of top-level commands in the first help.
type Section struct {
	Title    string
	Commands []string
}

// SetHelp makes root and all commands below it print their help within the terminal's width. So help texts may be
// written at any width. The sections arrange root's own commands.
func SetHelp(root *cobra.Command, s Streams, sections []Section) {
	root.SetHelpFunc(func(cmd *cobra.Command, _ []string) {
		h := help{width: max(minHelpWidth, min(helpWidth, cmp.Or(s.Width(), helpWidth)))}
		if cmd.HasParent() {
			h.write(cmd, nil)
		} else {
			h.write(cmd, sections)
		}
		_, _ = io.WriteString(cmd.OutOrStdout(), h.String()) // There is nobody to tell if the reader has left.
	})
}

// help is the help of one command while it is written.
type help struct {
	strings.Builder
	width int
}

func (h *help) write(cmd *cobra.Command, sections []Section) {
	h.description(cmp.Or(cmd.Long, cmd.Short))
	h.WriteString("\nUsage:\n")
	if cmd.Runnable() && cmd.Annotations[groupKey] == "" {
		h.command("  ", cmd.UseLine())
	}
	if cmd.HasAvailableSubCommands() {
		h.command("  ", cmd.CommandPath()+" COMMAND")
		h.subcommands(cmd, sections)
	}
	if cmd.Example != "" {
		h.WriteString("\nExamples:\n")
		for line := range strings.SplitSeq(cmd.Example, "\n") {
			h.command(splitIndent(line))
		}
	}
	h.flags("Flags", cmd.LocalFlags())
	h.flags("Global Flags", cmd.InheritedFlags())
	if cmd.HasAvailableSubCommands() {
		h.WriteString("\n")
		hang(&h.Builder, "", "'"+cmd.CommandPath()+" COMMAND --help' explains a command.", h.width)
	}
}

// itemPattern matches the label of an item in a description: a dash, a number, or an indented term that two or more
// blanks separate from its explanation.
var itemPattern = regexp.MustCompile(`^ *(?:-|\d\.) +|^ +\S+(?: \S+)*  +`)

// description fills paragraphs and the items of lists anew. Any other indented line is a command.
func (h *help) description(text string) {
	lines := strings.Split(strings.ReplaceAll(strings.TrimSpace(text), "\t", "  "), "\n")
	for len(lines) > 0 {
		label := itemPattern.FindString(lines[0])
		indent, line := splitIndent(lines[0][len(label):])
		if lines = lines[1:]; indent != "" || line == "" {
			h.command(indent, line)
			continue
		}
		for len(lines) > 0 {
			indent, more := splitIndent(lines[0])
			if more == "" || len(indent) != columns(label) || label == "" && itemPattern.MatchString(more) {
				break
			}
			line, lines = line+" "+more, lines[1:]
		}
		hang(&h.Builder, label, line, h.width)
	}
}

func splitIndent(line string) (indent, rest string) {
	rest = strings.TrimLeft(line, " ")
	return line[:len(line)-len(rest)], rest
}

// shellWordPattern matches a comment, or one word of a command line with its quotes.
var shellWordPattern = regexp.MustCompile(`#.*|(?:'[^']*'|"[^"]*"|\S)+`)

// command writes a command line so that it can still be pasted. If the line is too long, its comment goes above it and
// backslashes continue it. A flag or a redirection stays with the word after it.
func (h *help) command(indent, line string) {
	room := h.width - len(indent)
	if columns(line) <= room {
		h.WriteString(strings.TrimRight(indent+line, " ") + "\n")
		return
	}
	const more, deeper = ` \`, "    "
	var parts []string
	takesValue := false
	for _, word := range shellWordPattern.FindAllString(strings.TrimSuffix(line, more), -1) {
		operator := strings.ContainsAny(word[:1], "-<>|&")
		switch {
		case word[0] == '#':
			for _, comment := range Wrap(strings.TrimSpace(word[1:]), room-len("# ")) {
				h.WriteString(indent + "# " + comment + "\n")
			}
		case takesValue && !operator && columns(deeper+parts[len(parts)-1]+" "+word+more) <= room:
			parts[len(parts)-1] += " " + word
		default:
			parts = append(parts, word)
		}
		takesValue = operator
	}
	if len(parts) == 0 {
		return
	}
	if strings.HasSuffix(line, more) {
		parts[len(parts)-1] += more
	}
	lines := []string{strings.Join(parts, " ")}
	if columns(lines[0]) > room {
		lines = Flow(parts, " ", room-len(more), room-len(more)-len(deeper))
	}
	h.WriteString(indent + strings.Join(lines, more+"\n"+indent+deeper) + "\n")
}

// subcommands lists the commands below cmd by section. Those of no section come last.
func (h *help) subcommands(cmd *cobra.Command, sections []Section) {
	rest := slices.DeleteFunc(slices.Clone(cmd.Commands()), func(c *cobra.Command) bool {
		return !c.IsAvailableCommand() && c.Name() != "help"
	})
	for _, s := range sections {
		var items [][2]string
		for _, name := range s.Commands {
			if i := slices.IndexFunc(rest, func(c *cobra.Command) bool { return c.Name() == name }); i >= 0 {
				items, rest = append(items, [2]string{name, rest[i].Short}), slices.Delete(rest, i, i+1)
			}
		}
		h.list(s.Title, items)
	}
	var items [][2]string
	for _, c := range rest {
		items = append(items, [2]string{c.Name(), c.Short})
	}
	h.list("Available Commands", items)
}

func (h *help) flags(title string, flags *pflag.FlagSet) {
	var items [][2]string
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Hidden {
			return
		}
		// The library words one flag at a time, with its type and its default, and puts three blanks before the text.
		one := pflag.NewFlagSet("", pflag.ContinueOnError)
		one.AddFlag(f)
		indent, line := splitIndent(one.FlagUsages())
		name, text, _ := strings.Cut(line, "   ")
		name = strings.TrimSuffix(name, "[=true|false]") // A switch needs no value.
		text = strings.TrimSuffix(strings.Join(strings.Fields(text), " "), " (default [])")
		items = append(items, [2]string{indent[2:] + name, text})
	})
	h.list(title, items)
}

// list writes names and their explanations in two columns.
func (h *help) list(title string, items [][2]string) {
	if len(items) == 0 {
		return
	}
	h.WriteString("\n" + title + ":\n")
	start := 0
	for _, item := range items {
		start = max(start, min(columns(item[0])+2*columnGap, maxLabelWidth))
	}
	for _, item := range items {
		label := "  " + item[0]
		start := min(start, max(3*columnGap, h.width-longestWord(item[1]))) // A long URL needs more room.
		if columns(label)+columnGap > start {
			h.WriteString(label + "\n")
			label = ""
		}
		hang(&h.Builder, pad(label, start), item[1], h.width)
	}
}
