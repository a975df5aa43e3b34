// Command sites measures what a second site costs a change, a revocation, a read of metadata and a decryption.
//
// It runs each node in a network namespace, so it needs root on Linux. Packets between sites are delayed. One client
// on the node's own host sends one request at a time. The same run measures a cluster without sites, for comparison.
//
//	go run ./bench/sites
//	go run ./bench/sites -round-trip 100ms
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"path/filepath"
	"time"

	"github.com/lockstep-kms/lockstep/bench/lab"
	"github.com/lockstep-kms/lockstep/integration/netns"
	"github.com/lockstep-kms/lockstep/internal/testutil/launch"
	"github.com/lockstep-kms/lockstep/kms"
)

// options are the command's flags.
type options struct {
	roundTrip          time.Duration
	requests, basePort int
}

// layout places the nodes of a cluster. The first three vote.
type layout struct {
	name  string
	sites []string // of each node
}

const voters = 3

var layouts = []layout{
	{"no sites", []string{"", "", ""}},
	{"two sites", []string{"a", "a", "a", "b", "b", "b"}},
	{"1+1+1", []string{"a", "b", "c"}},
}

func main() {
	var o options
	flag.DurationVar(&o.roundTrip, "round-trip", 30*time.Millisecond, "round trip between two sites")
	flag.IntVar(&o.requests, "requests", 21, "requests for each figure")
	flag.IntVar(&o.basePort, "base-port", 28400, "API port of the cluster's first node")
	flag.Parse()
	lab.Main("sites", "", func(ctx context.Context, dir string) error { return run(ctx, dir, o) })
}

func run(ctx context.Context, dir string, o options) error {
	if o.requests < 1 || o.roundTrip < 0 {
		return errors.New("-requests must be positive, and -round-trip not negative")
	}
	if err := launch.Build(ctx, dir, "cmd/lockstep"); err != nil {
		return err
	}
	fmt.Printf("%s\nround trip %v; median (slowest) of %d requests, in ms\n\n", lab.Environment(), o.roundTrip,
		o.requests)
	fmt.Printf(rowFormat, "", "change", "revocation", "metadata", "decryption")
	for _, l := range layouts {
		if err := measureLayout(ctx, dir, o, l); err != nil {
			return fmt.Errorf("%s: %w", l.name, err)
		}
	}
	return nil
}

func measureLayout(ctx context.Context, dir string, o options, l layout) error {
	network, err := netns.New(len(l.sites))
	if err != nil {
		return err
	}
	defer network.Close()
	c, err := lab.StartDev(ctx, lab.DevOptions{Dir: dir, DataDir: filepath.Join(dir, l.name), BasePort: o.basePort,
		Replicas: len(l.sites) - voters})
	if err != nil {
		return err
	}
	defer c.Close()
	var hosts []lab.Host
	for i, h := range network.Hosts {
		hosts = append(hosts, lab.Host{IP: h.IP.String(), Start: h.Start, Dial: h.Dial, Site: l.sites[i]})
	}
	if err := c.MoveToHosts(ctx, hosts); err != nil {
		return err
	}
	if err := l.awaitPlaced(ctx, c); err != nil {
		return err
	}
	if err := l.linkSites(network, netns.Link{Delay: o.roundTrip / 2}); err != nil {
		return err
	}
	leader, err := c.Leader(ctx)
	if err != nil {
		return err
	}
	m, err := newMeter(ctx, c, o.requests)
	if err != nil {
		return err
	}
	follower := c.Others(leader)[0]
	if len(l.sites) == voters {
		return errors.Join(m.row(ctx, l.name+", leader", c.Nodes[leader]), m.row(ctx, l.name+", follower", follower))
	}
	replica := c.Nodes[voters]
	err = errors.Join(m.row(ctx, l.name+", at a", follower), m.row(ctx, l.name+", at b", replica),
		l.linkSites(network, netns.Link{Loss: 100}), awaitCutOff(ctx, c, replica))
	if err != nil {
		return err
	}
	return errors.Join(m.row(ctx, "b is away, at a", follower), m.row(ctx, "b is away, at b", replica),
		l.linkSites(network, netns.Link{}))
}

// awaitPlaced waits until the cluster has taken the level for sites, and has recorded the site of every node.
func (l layout) awaitPlaced(ctx context.Context, c *lab.Cluster) error {
	if l.sites[0] == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	for poll := time.Tick(100 * time.Millisecond); ; <-poll {
		var a kms.SitesAnswer
		err := c.Call(ctx, http.MethodGet, c.Nodes[0].URL+"/v1/sys/sites", "", &a)
		if err != nil || len(a.Sites) > 0 && len(a.Unplaced) == 0 {
			return err
		}
	}
}

// linkSites sets all links between nodes of different sites.
func (l layout) linkSites(network *netns.Network, link netns.Link) (err error) {
	for i, from := range network.Hosts {
		for j, to := range network.Hosts {
			if l.sites[i] != l.sites[j] {
				err = errors.Join(err, network.Link(from, to, link))
			}
		}
	}
	return err
}

func awaitCutOff(ctx context.Context, c *lab.Cluster, n lab.Node) error {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	for poll := time.Tick(100 * time.Millisecond); ; <-poll {
		if h, err := c.Health(ctx, n); err != nil || h.CutOff {
			return err
		}
	}
}
