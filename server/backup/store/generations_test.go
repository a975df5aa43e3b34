package store

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/lockstep-kms/lockstep/server/backup/store/s3test"
)

type generation struct {
	name   string
	number int
	isLive bool
}

// google simulates the versions in a bucket of Google Cloud Storage, two to a page. It has no delete markers, and knows
// none of S3's parameters for versions.
type google struct {
	mu           sync.Mutex
	all          []generation // in the order of a listing
	isLocked     bool
	omitsMarkers bool
}

func (g *google) serve(w http.ResponseWriter, q *http.Request) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	query := q.URL.Query()
	number, _ := strconv.Atoi(query.Get("generation"))
	i := slices.IndexFunc(g.all, func(v generation) bool {
		return v.name == path.Base(q.URL.Path) && (v.number == number || (number == 0 && v.isLive))
	})

	switch {
	case query.Has("versionId"), query.Has("key-marker"), query.Has("version-id-marker"):
		http.Error(w, "<Error><Code>InvalidArgument</Code></Error>", http.StatusBadRequest)
	case query.Has("versions"):
		after, _ := strconv.Atoi(query.Get("generation-marker"))
		g.list(w, query.Get("prefix"), query.Get("marker"), after)
	case q.Method != http.MethodDelete:
		return false
	case i < 0:
		http.Error(w, "<Error><Code>NoSuchKey</Code></Error>", http.StatusNotFound)
	case number == 0:
		g.all[i].isLive = false
	case g.isLocked:
		http.Error(w, "<Error><Code>RetentionPolicyNotMet</Code></Error>", http.StatusForbidden)
	default:
		g.all = slices.Delete(g.all, i, i+1)
	}
	return true
}

func (g *google) list(w http.ResponseWriter, prefix, marker string, after int) {
	fmt.Fprint(w, `<ListBucketResult xmlns="http://doc.s3.amazonaws.com/2006-03-01">`)
	defer fmt.Fprint(w, "</ListBucketResult>")
	n := 0
	for _, v := range g.all {
		key := "kms/prod/" + v.name
		if !strings.HasPrefix(key, prefix) || cmp.Or(cmp.Compare(key, marker), cmp.Compare(v.number, after)) <= 0 {
			continue
		}
		if n == 2 {
			fmt.Fprint(w, "<IsTruncated>true</IsTruncated>")
			if !g.omitsMarkers {
				fmt.Fprintf(w, "<NextMarker>%s</NextMarker><NextGenerationMarker>%d</NextGenerationMarker>", marker,
					after)
			}
			return
		}

		fmt.Fprintf(w, "<Version><Key>%s</Key><Generation>%d</Generation><MetaGeneration>1</MetaGeneration>"+
			"<IsLatest>%t</IsLatest></Version>", key, v.number, v.isLive)
		n++
		marker = key
		after = v.number
	}
	fmt.Fprint(w, "<IsTruncated>false</IsTruncated>")
}

func (g *google) start(t *testing.T) *Bucket {
	g.all = []generation{{"a", 1, false}, {"b", 2, false}, {"b", 3, false}, {"b", 4, true}, {"c", 5, false},
		{"c", 6, false}, {"c", 7, false}, {"d", 8, true}}
	s := s3test.Start(t)
	s.Intercept(g.serve)
	return bucket(t, s)
}

func wantHidden(t *testing.T, b *Bucket, want ...string) {
	t.Helper()
	if got, err := b.Hidden(t.Context()); err != nil || !slices.Equal(got, want) {
		t.Errorf("got the hidden files %q, %v, want %q", got, err, want)
	}
}

func TestGenerationsAreCountedAndPurged(t *testing.T) {
	g := &google{}
	b := g.start(t)
	wantHidden(t, b, "a", "c")

	for _, name := range []string{"b", "c"} {
		if err := b.Purge(t.Context(), name); err != nil {
			t.Errorf("purging %s: %v", name, err)
		}
	}
	if want := []generation{{"a", 1, false}, {"d", 8, true}}; !slices.Equal(g.all, want) {
		t.Errorf("got the generations %v, want %v", g.all, want)
	}
}

func TestALockedGenerationStaysCounted(t *testing.T) {
	b := (&google{isLocked: true}).start(t)
	if err := b.Purge(t.Context(), "d"); !errors.Is(err, ErrVersionRemains) {
		t.Errorf("got %v, want a remaining version", err)
	}
	wantHidden(t, b, "a", "c", "d")
}

func TestATruncatedListingOfVersionsIsAnError(t *testing.T) {
	if names, err := (&google{omitsMarkers: true}).start(t).Hidden(t.Context()); err == nil {
		t.Errorf("got the hidden files %q, want an error", names)
	}
}
