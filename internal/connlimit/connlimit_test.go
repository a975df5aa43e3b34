package connlimit

import "testing"

func TestWhoHoldsMostMakesRoom(t *testing.T) {
	r, evicted := New(10), ""
	var leaves []func()
	for _, g := range []struct {
		name, from string
		size       int
		evicts     string
	}{
		{"a", "10.0.0.1", 2, ""},
		{"b", "[2001:db8::1]:80", 2, ""},
		{"c", "2001:db8::2", 2, ""},
		{"d", "2001:db8::3", 4, ""},
		{"e", "2001:db8::4", 1, "b"},
		{"f", "10.0.0.2:80", 4, "cd"},
		{"g", "10.0.0.3", 11, "fae"}, // This one exceeds the budget, so all others are evicted.
	} {
		evicted = ""
		leaves = append(leaves, r.Admit(Source(g.from), g.size, func() { evicted += g.name }))
		if evicted != g.evicts {
			t.Errorf("%s evicts %q, want %q", g.name, evicted, g.evicts)
		}
	}
	for _, leave := range leaves {
		leave()
	}
	if r.Used() != 0 || len(r.bySource) != 0 || len(r.holders) != 0 {
		t.Errorf("after all have left: %+v", r)
	}
}

func TestSource(t *testing.T) {
	for at, want := range map[string]string{"10.0.0.1:4711": "10.0.0.1/32", "[::ffff:10.0.0.1]:4711": "10.0.0.1/32",
		"[2001:db8:1:2:3:4:5:6]:80": "2001:db8:1:2::/64", "[fe80::1%eth0]:80": "fe80::/64", "pipe": "invalid Prefix"} {
		if got := Source(at).String(); got != want {
			t.Errorf("%s is %s", at, got)
		}
	}
}
