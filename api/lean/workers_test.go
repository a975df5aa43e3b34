package lean

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestIdleConnectionsShareOneWorkerAndBorrowNoBuffer(t *testing.T) {
	withTestServer(t, func(b *testServer) {
		for _, size := range []int{1, 2000, 20000} {
			body := string(make([]byte, size))
			b.answered(b.send(post("/", "", body)), body)
			synctest.Wait()
		}
		if n := len(b.listener.workers.idle); n != 1 {
			b.Errorf("%d workers are idle", n)
		}
		for _, c := range b.listener.openConns() {
			if cap(c.in.bytes) != len(c.in.smallBuf) {
				b.Errorf("an idle connection holds %d bytes", cap(c.in.bytes))
			}
		}
	})
}

// synctest fails this test if a worker outlives it.
func TestWorkersEndAfterABurst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p workers
		burst, late := make(chan bool), make(chan bool)
		go p.run(func() bool { return <-late })
		for range 2 * maxIdleWorkers {
			go p.run(func() bool { return <-burst })
		}
		synctest.Wait()
		close(burst)
		if synctest.Wait(); len(p.idle) != maxIdleWorkers {
			t.Errorf("%d workers are kept", len(p.idle))
		}
		p.close()
		close(late)
	})
}

func TestIdleWorkersExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p workers
		defer p.close()
		for range 2 {
			p.run(func() bool { return true })
			time.Sleep(maxIdleTime)
			if synctest.Wait(); len(p.idle) != 0 {
				t.Errorf("%d workers are kept", len(p.idle))
			}
		}
	})
}
