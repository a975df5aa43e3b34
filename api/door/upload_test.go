package door

import (
	"bytes"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-kms/lockstep/service/gate"
)

func TestPartOfABackupWaitsForMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := New(Config{SpareMemory: func() int64 { return -1 }})
		send := func(path string) (*Admission, error) {
			return admit(d, httptest.NewRequest("POST", path, bytes.NewReader(make([]byte, 800<<10))))
		}
		first, _ := send(uploadPath)
		time.AfterFunc(uploadPatience/2, first.Release)

		if _, err := send("/v1/encrypt"); err != errShortOfMemory {
			t.Errorf("another request: got %v, want %v", err, errShortOfMemory)
		}

		second, _ := send(uploadPath)
		var call gate.Call
		_, _ = second.Do(t.Context(), &recording{}, &call)
		if call.Refused != nil || !call.WaitedForMemory {
			t.Errorf("the second part: got %v and waited = %t, want it to wait", call.Refused, call.WaitedForMemory)
		}

		if _, err := send(uploadPath); err != errShortOfMemory {
			t.Errorf("a part behind one that hangs: got %v, want %v", err, errShortOfMemory)
		}
	})
}
