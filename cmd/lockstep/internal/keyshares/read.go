// Package keyshares gets key shares from their holders: from arguments, a prompt or standard input, or one at a time
// through the cluster.
package keyshares

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/internal/sharetext"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

// Args validates the arguments of a ceremony command, which are up to 32 shares.
var Args = cli.Between(0, 32)

// Read reads key shares from the arguments, a hidden prompt or standard input. It returns at least one share,
// without duplicates.
func Read(a *cli.App, args []string) ([]kms.SensitiveString, error) {
	given, err := ReadText(a, args)
	if err != nil {
		return nil, err
	}
	return Parse(given)
}

// ReadText returns the text in which Read looks for shares.
func ReadText(a *cli.App, args []string) (kms.SensitiveString, error) {
	if len(args) > 0 {
		return kms.SensitiveString(strings.Join(args, "\n")), nil
	}
	var raw []byte
	var err error
	if a.CanAsk() {
		raw, err = prompt(a)
	} else {
		raw, err = a.ReadInput("")
	}
	if err != nil {
		return "", err
	}
	defer clear(raw)
	shares, err := text.Decode(raw)
	if err != nil {
		return "", fmt.Errorf("standard input %w", err)
	}
	defer clear(shares)
	return kms.SensitiveString(shares), nil
}

// prompt asks until it has no share that is too short. If the command ended after a stray Enter or after the first line
// of a share, the next line would go to the shell and its history.
func prompt(a *cli.App) ([]byte, error) {
	label, whole, begun := "Share", "", ""
	for {
		raw, err := a.AskHidden(a.In.(*os.File), label)
		if errors.Is(err, io.EOF) && begun != "" {
			return []byte(whole + begun), nil
		} else if err != nil {
			return nil, err
		}
		entered := string(raw)
		raw.Wipe()
		if len(sharetext.Split(entered)) == 0 { // It may be a label.
			continue
		}
		if strings.HasPrefix(sharetext.Compact(entered), sharetext.Prefix) { // The holder starts over.
			begun = ""
		}

		shares, short, rest, lacks := sharetext.Cut(begun + strings.TrimSuffix(entered, "\n") + "\n")
		whole, begun = whole+shares, short
		if lacks == 0 {
			a.TypeAhead([]byte(rest))
			return []byte(whole), nil
		}
		label = fmt.Sprintf("The remaining %s, or the whole share again", text.Count(lacks, "character"))
	}
}

// Parse returns the shares in a text.
func Parse(given kms.SensitiveString) (all []kms.SensitiveString, err error) {
	if strings.Contains(string(given), "-----BEGIN AGE ENCRYPTED FILE-----") {
		return nil, errors.New("this share is still encrypted: run 'age --decrypt --identity KEY FILE'")
	}
	for _, share := range sharetext.Split(string(given)) {
		all = append(all, kms.SensitiveString(share))
	}
	if len(all) == 0 {
		return nil, cli.UsageErrorf("no share was given")
	}
	return all, nil
}

// ReadEnough returns the shares for a ceremony. On a terminal, it prompts until it has enough. The parameter need
// says how many are required.
func ReadEnough(a *cli.App, args []string, need int) ([]kms.SensitiveString, error) {
	if len(args) > 0 {
		return Read(a, args)
	}
	var all []kms.SensitiveString
	for {
		if a.CanAsk() && need > 1 {
			fmt.Fprintf(a.Err, "%d of %d. ", len(all)+1, need)
		}
		given, err := Read(a, nil)
		if err != nil {
			return nil, err
		}
		for _, share := range given {
			if !slices.Contains(all, share) {
				all = append(all, share)
			}
		}
		if !a.CanAsk() || len(all) >= need {
			return all, nil
		}
	}
}

// FormatNumbers formats share numbers as a comma-separated list.
func FormatNumbers(all []int) string {
	words := make([]string, len(all))
	for i, n := range all {
		words[i] = strconv.Itoa(n)
	}
	return strings.Join(words, ", ")
}
