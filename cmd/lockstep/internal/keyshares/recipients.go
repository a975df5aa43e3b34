package keyshares

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/internal/text"
)

const recipientsWait = 3 * time.Second

// Recipients returns the lines that tell a share holder where relayed shares go. A failure becomes a line too,
// because it must not stop an unseal.
func Recipients(ctx context.Context, c *client.Client) []string {
	ctx, cancel := context.WithTimeout(ctx, recipientsWait)
	defer cancel()
	answer, err := c.UnsealRecipients(ctx)
	switch {
	case err != nil:
		return []string{"The nodes that will receive the shares could not be listed: " + cli.OneLine(err)}
	case len(answer.Recipients) == 0:
		return nil
	}
	lines := []string{answer.Node + " relays the shares to these nodes if they are sealed:"}
	for _, r := range answer.Recipients {
		lines = append(lines, r.Name+" at "+strings.Join(r.Addrs, " or "))
	}
	return lines
}

// SayRecipients prints Recipients if --unseal was given, unless it has printed the same already.
func (g *Collector) SayRecipients(ctx context.Context, c *client.Client) {
	if !g.unseal {
		return
	}
	if lines := Recipients(ctx, c); !slices.Equal(lines, g.recipients) {
		g.recipients = lines
		for _, line := range lines {
			g.Say(line)
		}
	}
}

// NotRelayed says which sealed members got no shares, and what to do about them. It returns "" if there are none.
func NotRelayed(answer *client.UnsealAnswer) string {
	if answer == nil || len(answer.NotRelayed) == 0 {
		return ""
	}

	var members, commands []string
	for _, m := range answer.NotRelayed {
		members = append(members, m.Name+" at "+m.PeerAddr)
		commands = append(commands, "'lockstep operator unseal --addr "+text.ShellWord(cmp.Or(m.APIAddr, "URL"))+"'")
	}
	return "no share was relayed to " + strings.Join(members, ", ") + ": the relaying node has not seen it unsealed " +
		"there. If you run that machine, each holder runs " + strings.Join(commands, " and ") + ". If not, it is a " +
		"copy of the node's disk: give it no share, and run 'lockstep operator remove " +
		text.ShellWord(answer.NotRelayed[0].Name) + "'"
}
