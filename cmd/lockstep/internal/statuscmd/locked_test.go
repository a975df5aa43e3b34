package statuscmd

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/api/status"
)

func TestPoliciesAndLoginsThatWereNotCheckedAreListed(t *testing.T) {
	for response, want := range map[string]struct {
		problems, unchecked int
		incomplete          bool
	}{
		`{"keys":[],"faults":[]}`:                  {},
		`{"keys":[]}`:                              {unchecked: 1, incomplete: true}, // as from release 9
		`{"keys":[],"faults":[],"silent_nodes":1}`: {unchecked: 1},

		`{"keys":[],"faults":[{"arn":"a","fault":"x"}],"logins":[{"arn":"b","fault":"y"}]}`: {problems: 2},
	} {
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			_, _ = io.WriteString(w, response)
		}))
		defer node.Close()
		c, err := client.New(client.Config{Addrs: []string{node.URL}})
		if err != nil {
			t.Fatal(err)
		}

		d := &doctor{Diagnosis: Diagnosis{Report: &status.Report{}}, client: c}
		err = judgeLockedKeys(t.Context(), d)
		if err != nil || len(d.Report.Of(status.Problem)) != want.problems ||
			len(d.Report.Unchecked) != want.unchecked || d.Incomplete != want.incomplete {
			t.Errorf("%s: got %v, %q, unchecked %q, incomplete: %t; want %+v", response, err, texts(d.Report),
				d.Report.Unchecked, d.Incomplete, want)
		}
	}
}
