package dev

import (
	"errors"
	"testing"
)

func TestSitesOfNodes(t *testing.T) {
	for want, o := range map[string]options{
		"": {nodes: 3}, "aaabbb": {sites: 2, nodes: 6, replicas: 3}, "abbb": {sites: 2, nodes: 4, replicas: 3},
		"abc": {sites: 3, nodes: 3}, "aabbc": {sites: 3, nodes: 5}, "abcab": {sites: 3, nodes: 5, replicas: 2},
	} {
		d, got := &cluster{opts: o}, ""
		for i := range o.nodes {
			got += d.siteOf(i)
		}
		if got != want {
			t.Errorf("%+v: %q, want %q", o, got, want)
		}
	}
}

func TestLayoutIsKept(t *testing.T) {
	d := &cluster{dir: t.TempDir(), opts: options{sites: 2, nodes: 3, replicas: 2}}
	if err := errors.Join(d.saveLayout(), d.saveSecrets(secrets{})); err != nil {
		t.Fatal(err)
	}
	for given, refused := range map[string]bool{"": false, "sites": true, "nodes": true, "replicas": true} {
		o := options{dataDir: d.dir, nodes: 3}
		err := o.resolveLayout(func(flag string) bool { return flag == given })
		if (err != nil) != refused || !refused && (layout{o.sites, o.nodes, o.replicas} != layout{2, 1, 2}) {
			t.Errorf("with --%s: %+v, %v", given, o, err)
		}
	}
}
