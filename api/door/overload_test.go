package door

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/lockstep-kms/lockstep/kms"
)

func TestAFullGateHasPlacesForOthers(t *testing.T) {
	d, g := New(Config{}), NewLimiter(32)
	for range 2 { // The second pass reuses the released slots.
		var places []Slot
		for source, want := range []int{34, 2, 2, 2, 2, 2, 2, 2, 0} {
			before := len(places)
			for range 40 {
				if p := d.acquire(g, &http.Request{RemoteAddr: fmt.Sprintf("192.0.2.%d:1", source)}); p != nil {
					places = append(places, p)
				}
			}
			if got := len(places) - before; got != want {
				t.Errorf("source %d has %d places, want %d", source, got, want)
			}
		}
		for _, p := range places {
			p.Release()
		}
	}
	if got := g.Refused(); got != 2*(9*40-48) {
		t.Errorf("%d count as refused", got)
	}
}

// pipeWriter is a ResponseWriter whose writes block until they are read.
type pipeWriter struct {
	http.ResponseWriter
	net.Conn
}

func (p pipeWriter) Write(b []byte) (int, error) { return p.Conn.Write(b) }

func TestUnreadAnswersAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, body := New(Config{}), make([]byte, maxUnsentBytes/4)
		var readers []net.Conn
		for _, source := range []int{1, 2, 2, 2, 2, 2} {
			ours, theirs := net.Pipe()
			go func() {
				defer ours.Close()
				d.Send(pipeWriter{httptest.NewRecorder(), ours},
					&http.Request{RemoteAddr: fmt.Sprintf("192.0.2.%d:1", source)}, body)
			}()
			synctest.Wait()
			readers = append(readers, theirs)
		}
		for i, whole := range []bool{true, false, false, true, true, true} {
			if n, _ := io.Copy(io.Discard, readers[i]); (int(n) == len(body)) != whole {
				t.Errorf("of answer %d, %d bytes arrive", i, n)
			}
		}
	})
}

func TestValuesAreBounded(t *testing.T) {
	for values, taken := range map[int]bool{maxValues: true, maxValues + 1: false} {
		var v struct{ A []string }
		if err := Decode([]byte(`{"A":[`+strings.Repeat(`",",`, values-1)+`""]}`), &v); (err == nil) != taken || !taken && kms.CodeOf(err) != kms.CodeValidation {
			t.Errorf("%d values: %v", values, err)
		}
	}
}

func TestListsOfObjectsAreBounded(t *testing.T) {
	list := func(item string, n int) string { return "[" + strings.Repeat(item+",", n-1) + item + "]" }
	for body, taken := range map[string]bool{
		`{"A":` + list("{}", maxListedObjects) + `,"B":{}}`: true,
		`{"A":` + list("{}", maxListedObjects+1) + `}`:      false,
		`{"A":` + list("null", maxListedObjects+1) + `}`:    false,
		`{"B":{"secret":` + list("{}", 10_000) + `}}`:       true,
	} {
		var v struct {
			A []struct{}
			B any
		}
		if err := Decode([]byte(body), &v); (err == nil) != taken {
			t.Errorf("%.20s of %d bytes: %v", body, len(body), err)
		}
	}
}
