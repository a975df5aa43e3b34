package setupcmd

import "testing"

// FuzzParseNode checks that a node which is accepted reads back the same from the operator's folder.
func FuzzParseNode(f *testing.F) {
	for _, seed := range []string{"a=Host", "a=h@b", "a=10.0.0.1:443", "a=::ffff:10.0.0.1", "a=[::1]", "a=[::1]:+9"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, arg string) {
		n, err := parseNode(arg)
		if err != nil {
			return
		}
		if again, err := parseNode(n.String()); err != nil || again != n || checkHosts(n.host) != nil {
			t.Errorf("%q is %+v, and then %+v: %v", arg, n, again, err)
		}
	})
}
