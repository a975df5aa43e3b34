package operator_test

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/audit/index"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/operator"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// release4 ignores the fields of a query that came later.
type release4 struct{ operator.Trail }

func (old release4) Search(ctx context.Context, q index.Query) (index.Page, error) {
	q.Subtree, q.Succeeded, q.Cover = nil, false, false
	return old.Trail.Search(ctx, q)
}

func TestFolderSearchWithAnOlderNode(t *testing.T) {
	w, _ := servicetest.NewestWorld(t, servicetest.Options{})
	old := w.Cluster.Node(servicetest.Options{})
	old.Controls.Trail = release4{old.Controls.Trail}
	for _, name := range []string{"kv/a/1", "kv/ab/1", "kv/a/2", "kv/b/1", "kv/b/2"} {
		_, err := old.Do(w.Alice, kms.OpPutSecret, &kms.PutSecretRequest{Name: name, Value: []byte("{}")})
		servicetest.Want(t, name, err, "")
	}
	q := kms.LookupEventsRequest{Resource: "kv/a/", Limit: 1}
	all, page := lookUp(t, w.Node, w.Alice, q)
	if !slices.Contains(page.Coverage.Gaps, kms.AuditGap{Node: old.Name, Reason: kms.AuditGapUnchecked}) {
		t.Errorf("gaps: %v", page.Coverage.Gaps)
	}
	for q.Marker = page.NextMarker; q.Marker != ""; q.Marker = page.NextMarker {
		var events []event
		events, page = lookUp(t, w.Node, w.Alice, q)
		all = append(all, events...)
	}
	if len(all) != 2 {
		t.Errorf("found %v", all)
	}
}

func TestResourcesOfAnotherAccountStayUnknown(t *testing.T) {
	w, _ := servicetest.NewestWorld(t, servicetest.Options{})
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
