package operator_test

import (
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestResourcesOfAnotherAccountStayUnknown(t *testing.T) {
	w, _ := servicetest.AliceWorld(t, servicetest.Options{})
	id := w.As(w.NewKMIPClient(t, w.Alice, "db", "hidden")).Register(t, "")
	q := kms.LookupEventsRequest{Resource: kms.ObjectARN("aws", servicetest.AliceID, "*", id)}
	if events, a := lookUp(t, w.Node, w.Bob, q); len(events) > 0 || a.Resource.ARN != q.Resource ||
		!strings.Contains(a.Resource.Notes[0], "another account") {
		t.Errorf("another tenant sees %v of %v", events, a.Resource)
	}
	if events, a := lookUp(t, w.Node, w.Root, q); len(events) != 1 || !strings.Contains(a.Resource.ARN, "hidden") {
		t.Errorf("the operator sees %v of %v", events, a.Resource)
	}
}

func FuzzResourceName(f *testing.F) {
	for _, seed := range []string{"/", "//", "a", "key/", "arn:", "arn:::::", "arn:aws:kmip:::object", "alias/", "\x00",
		"arn:aws:kmip:::object//x", "arn:a/b:kv:::secret", "arn:aws:kms:r:111111111111:alias/x", "key/arn:a:b"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, name string) {
		c := servicetest.New(t)
		a, err := c.Node(servicetest.Options{}).Do(c.Root, kms.OpLookupEvents, &kms.LookupEventsRequest{Resource: name})
		if kms.CodeOf(err) == kms.CodeInternal ||
			err == nil && name != "" && len(a.(*kms.LookupEventsAnswer).Resource.Notes) == 0 {
			t.Errorf("in an empty cluster, %q gives %v, %v", name, a, err)
		}
	})
}
