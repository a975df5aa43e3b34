package cli

import (
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/internal/sitename"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/redact"
)

// describeAwaited returns clauses that say for how long sites may serve from the state before a change.
func describeAwaited(sites []kms.AwaitedSite) (clauses []string) {
	for _, s := range sites {
		who := sitename.Or(s.Site, "part of the cluster")
		switch {
		case len(s.Unfenced) > 0:
			clauses = append(clauses, fmt.Sprintf("%s may serve indefinitely, because %s may not know of the "+
				"failover or recovery. Start or reconnect each of these nodes. If a node is permanently off, remove "+
				"it with 'lockstep operator remove %s'", who, strings.Join(s.Unfenced, ", "), s.Unfenced[0]))
		case s.ServesUntil != nil:
			roundedUp := s.ServesUntil.Add(time.Second - 1).UTC().Format(time.RFC3339)
			clauses = append(clauses, fmt.Sprintf("%s may serve until %s", who, roundedUp))
		default:
			clauses = append(clauses, fmt.Sprintf("%s has not confirmed the change", who))
		}
	}
	return clauses
}

// printLongWait says why a command that waits for all nodes has not returned.
func (a *App) printLongWait(sites []kms.AwaitedSite) {
	reason := strings.Join(describeAwaited(sites), "; ")
	if reason == "" {
		reason = "nodes that are disconnected or missed a failover may serve for days without this change. Use " +
			"--wait-timeout to list them"
	}
	a.Say("Waiting for all nodes: " + reason + ". Interrupting the wait does not undo the change.")
}

// printLeftBehind names the addresses that a command passes over.
func (a *App) printLeftBehind(addrs []string) {
	a.Say("Not using nodes that were left behind by a failover: " + strings.Join(addrs, ", ") +
		". See 'lockstep doctor'.")
}

// Say prints a remark to standard error, in lines that fit a terminal.
func (a *App) Say(text string) {
	fmt.Fprintln(a.Err, strings.Join(Wrap(Cell(redact.Text(a.Aim(text))), helpWidth), "\n"))
}

// SayAwaited names the nodes and sites that may still serve without a change.
func (a *App) SayAwaited(meta *client.Meta) {
	if len(meta.Unconfirmed) > 0 {
		a.Say("Not confirmed by " + strings.Join(meta.Unconfirmed, ", ") + ". A node that is still running may " +
			"serve without this change until its lease expires.")
	}
	for _, s := range meta.AwaitingSites {
		switch {
		case len(s.Unfenced) > 0:
			a.Say("Nodes left behind" + sitename.At(s.Site) + " may still serve without this change.")
		case s.ServesUntil != nil:
			a.Say("Out of contact: " + sitename.Or(s.Site, "a former node") + " may miss this change until " +
				formatCell(s.ServesUntil) + ".")
		}
	}
}

// WithAwaited returns a response with the nodes and sites that may still serve without its change.
func WithAwaited(answer any, meta *client.Meta) any {
	answer = withList(answer, "unconfirmed", meta.Unconfirmed)
	return withList(answer, "awaiting_sites", meta.AwaitingSites)
}

// withList adds a field to a response, unless the list is empty.
func withList[T any](answer any, name string, list []T) any {
	if len(list) == 0 {
		return answer
	}
	var fields map[string]json.RawMessage
	body, err := json.Marshal(answer)
	if err != nil || json.Unmarshal(body, &fields) != nil || fields == nil {
		return answer
	}
	if fields[name], err = json.Marshal(list); err != nil {
		return answer
	}
	return fields
}
