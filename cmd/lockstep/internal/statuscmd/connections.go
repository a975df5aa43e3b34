package statuscmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
)

// judgeConnections reads the nodes' metrics, and the cluster status for the nodes whose metrics it may not read.
func judgeConnections(ctx context.Context, d *doctor) error {
	d.Connections = map[string]*kms.ConnectionUsage{}
	for _, n := range d.Report.Nodes {
		if n.Health != nil {
			d.Connections[n.Health.Name] = n.Sample.Connections()
		}
	}
	s, err := d.clusterStatus(ctx)
	if err == nil {
		for _, n := range s.Nodes {
			d.Connections[n.Member.Name] = cmp.Or(n.Connections, d.Connections[n.Member.Name])
		}
	}
	var unknown []string
	for _, name := range slices.Sorted(maps.Keys(d.Connections)) {
		if u := d.Connections[name]; u != nil {
			d.Report.JudgeConnections(name, u)
		} else {
			unknown = append(unknown, name)
			delete(d.Connections, name)
		}
	}
	if len(unknown) > 0 && err == nil {
		return errors.New("not reported by " + strings.Join(unknown, ", ") + " (down or sealed)")
	}
	return err
}

// AppendConnections prints a table of the nodes' client connections, if any are known.
func AppendConnections(w io.Writer, byNode map[string]*kms.ConnectionUsage) {
	if len(byNode) == 0 {
		return
	}
	fmt.Fprintln(w)
	cli.Row(w, "NODE", "OPEN CONNECTIONS", "LIMIT", "EVICTED", "REFUSED")
	for _, name := range slices.Sorted(maps.Keys(byNode)) {
		u := byNode[name]
		cli.Row(w, name, u.Open, u.Limit, u.Evicted, u.Refused)
	}
}
