package door

import (
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
)

func TestGate(t *testing.T) {
	g := NewLimiter(2)
	for i, want := range []bool{true, true, false, false} {
		if g.Acquire() != want {
			t.Errorf("attempt %d: entered is %v", i+1, !want)
		}
	}
	g.Release()
	if !g.Acquire() || g.Acquire() {
		t.Error("one enters for one that left")
	}
}

func TestBurstWaitsForASlot(t *testing.T) {
	for _, size := range []int{1, 2 * maxSmallBody} {
		synctest.Test(t, func(t *testing.T) {
			d := New(Config{Concurrency: 1, LargeBodies: 1, QueueTime: time.Second})
			admit := func() *Admission {
				body := strings.NewReader(strings.Repeat(" ", size))
				return d.Admit(httptest.NewRecorder(), httptest.NewRequest("POST", "/", body))
			}
			time.AfterFunc(time.Second/2, admit().Release)
			if err := admit().Refusal(); err != nil {
				t.Errorf("%d bytes, after a short wait: %v", size, err)
			}
			began := time.Now()
			if err := admit().Refusal(); kms.CodeOf(err) != kms.CodeThrottled || time.Since(began) != time.Second {
				t.Errorf("%d bytes, after %v without a slot: %v", size, time.Since(began), err)
			}
		})
	}
}

func TestThrottledBodyIsRead(t *testing.T) {
	d := New(Config{LargeBodies: 1})
	d.largeBodies.Acquire()
	body := strings.NewReader(strings.Repeat(" ", 8*maxSmallBody))
	err := d.Admit(httptest.NewRecorder(), httptest.NewRequest("POST", "/", body)).Refusal()
	if kms.CodeOf(err) != kms.CodeThrottled || body.Len() > 0 {
		t.Errorf("%d bytes are unread after: %v", body.Len(), err)
	}
}
