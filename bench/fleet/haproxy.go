package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/bench/lab"
	"github.com/lockstep-kms/lockstep/internal/testutil/launch"
)

const haproxyFile = "deploy/balancers/haproxy-vault.cfg"

// haproxyDefaults has the settings of Debian's haproxy.cfg that affect requests. The shipped file is appended to that.
const haproxyDefaults = `defaults
    mode http
    timeout connect 5s
    timeout client 50s
    timeout server 50s
`

// startHAProxy runs the shipped configuration in front of the nodes at urls, and returns its own URL.
func (b *bench) startHAProxy(ctx context.Context, urls []string) (string, error) {
	root, err := launch.Root()
	if err != nil {
		return "", err
	}
	shipped, shippedErr := os.ReadFile(filepath.Join(root, haproxyFile))
	cert, certErr := os.ReadFile(b.cert.CertFile)
	key, keyErr := os.ReadFile(b.cert.KeyFile)
	if err := errors.Join(shippedErr, certErr, keyErr); err != nil {
		return "", err
	}

	address := fmt.Sprint("127.0.0.1:", b.basePort+haproxyPort)
	config, err := localHAProxy(string(shipped), address, b.dir, urls)
	if err != nil {
		return "", err
	}
	config = strings.ReplaceAll(config, "127.0.0.1:8399", fmt.Sprint("127.0.0.1:", b.basePort+haproxyPort+1))
	files := map[string][]byte{"haproxy.cfg": []byte(haproxyDefaults + config), "kms.pem": slices.Concat(cert, key),
		"ca.pem": []byte(b.cert.CA)}
	for name, content := range files {
		if err := os.WriteFile(filepath.Join(b.dir, name), content, 0o600); err != nil {
			return "", err
		}
	}

	// HAProxy reports each node that it marks down on standard error.
	p, err := lab.StartListener(ctx, address, b.haproxy, "-db", "-f", filepath.Join(b.dir, "haproxy.cfg"))
	if err != nil {
		return "", err
	}
	b.stops = slices.Insert(b.stops, 0, func() { lab.Stop(p) }) // before the nodes, or it reports them as down
	return "https://" + address, nil
}

var addressLine = regexp.MustCompile(`(?m)^\s*(bind|server)\s.*`)

// localHAProxy replaces the addresses and directories in the shipped configuration.
func localHAProxy(shipped, address, dir string, urls []string) (string, error) {
	pairs := []string{"bind :8400", "bind " + address, "/etc/haproxy", dir, "/etc/lockstep", dir}
	for i, url := range urls {
		pairs = append(pairs, fmt.Sprintf("kms%d.example.com:8400", i+1), strings.TrimPrefix(url, "https://"))
	}
	config := strings.NewReplacer(pairs...).Replace(shipped)

	for _, line := range addressLine.FindAllString(config, -1) {
		if !strings.Contains(line, " 127.0.0.1:") {
			return "", fmt.Errorf("%s has an unexpected address: %s", haproxyFile, strings.TrimSpace(line))
		}
	}
	return config, nil
}
