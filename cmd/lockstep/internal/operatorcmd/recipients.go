package operatorcmd

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/seal/recipient"
)

const recipientHelp = "age or SSH public key to encrypt a share with, or a file of one holder's public keys; " +
	"repeat for each share holder"

const maxKeysFileBytes = 1 << 20

// readRecipients replaces each --recipient value, in place, with the public keys that it refers to. It returns the
// share holders' names for the output. A private key given by mistake is refused here and never sent.
//
// The node requires one recipient for each share, so *shares is set to the number of recipients unless --shares was
// given.
func readRecipients(cmd *cobra.Command, recipients []string, shares *int, threshold int) (names []string, err error) {
	if len(recipients) > 0 && !cmd.Flags().Changed("shares") {
		*shares = len(recipients)
	}
	several := false
	for i, value := range recipients {
		keys, err := recipientKeys(i+1, value)
		if err != nil {
			return nil, err
		}
		recipients[i] = strings.Join(keys, "\n")
		several = several || len(keys) > 1
		names = append(names, strings.Join(keys, " or "))
		if keys[0] != strings.TrimSpace(value) {
			if parsed, err := recipient.Parse(recipients[i : i+1]); err == nil {
				names[i] = parsed[0].Name
			}
		}
	}
	if several && len(recipients) < max(threshold, *shares) {
		return nil, fmt.Errorf("too few share holders (%d): each --recipient is one holder, even if it lists "+
			"several keys; repeat --recipient for each holder", len(recipients))
	}
	return names, nil
}

// recipientKeys returns the public keys for one --recipient value. If the value names a file, the keys are read from
// that file. Otherwise the value itself holds the keys.
func recipientKeys(number int, value string) ([]string, error) {
	if _, err := os.Stat(value); err != nil {
		keys, err := recipient.Lines(value)
		if err != nil {
			return nil, fmt.Errorf("recipient %d is neither a file nor a usable public key: it %w", number, err)
		}
		return keys, nil
	}
	f, err := os.Open(value)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	raw, err := io.ReadAll(io.LimitReader(f, maxKeysFileBytes+1))
	if err != nil {
		return nil, err
	}
	defer clear(raw) // The file may hold a private key.
	if len(raw) > maxKeysFileBytes {
		return nil, fmt.Errorf("%s is too large for a file of public keys", cli.Cell(value))
	}
	var keys []string
	decoded, err := text.Decode(raw)
	defer clear(decoded)
	if err == nil {
		keys, err = recipient.Lines(string(decoded))
	} else {
		err = cmp.Or(recipient.RefuseOtherFormat(raw), err)
	}
	if err != nil {
		return nil, fmt.Errorf("%s %w", cli.Cell(value), err)
	}
	return keys, nil
}
