package audit

import (
	"crypto/rand"
	"errors"
	"strings"
	"time"
)

// Opening is a Sink that is still being opened. A Log takes it for one that hangs, until it is there.
type Opening struct {
	name string
	open func() (Sink, error)
	done chan opened // buffered 1
}

type opened struct {
	sink Sink
	err  error
}

// Open opens a sink, which may hang: a file on a dead mount, a named pipe that nobody reads. After the timeout it returns an Opening
// that goes on. name is that of the sink.
func Open(name string, timeout time.Duration, open func() (Sink, error)) (Sink, error) {
	o := &Opening{name, open, make(chan opened, 1)}
	go o.run()
	late := time.NewTimer(timeout)
	defer late.Stop()
	select {
	case got := <-o.done:
		return got.sink, got.err
	case <-late.C:
		return o, nil
	}
}

func (o *Opening) run() {
	sink, err := o.open()
	o.done <- opened{sink, err}
}

// Name implements Sink.
func (o *Opening) Name() string { return o.name }

// Write implements Sink.
func (o *Opening) Write(*Batch) error { return errOpening }

// Close implements Sink: what is opened later is closed then.
func (o *Opening) Close() error {
	go func() {
		if got := <-o.done; got.err == nil {
			got.sink.Close()
		}
	}()
	return nil
}

// isFile reports whether the sink may have the end of the chain.
func (o *Opening) isFile() bool { return strings.HasPrefix(o.name, "file:") }

var (
	errOpening = errors.New("the audit sink is still being opened")
	errLate    = errors.New("the sink was opened after the start")
	errLeap    = errors.New("numbers were left out: a sink that could not be opened in time may have them")
)

// admit waits for a sink that is being opened, and takes it in.
func (l *Log) admit(m *sinkQueue, o *Opening) {
	l.logger.Error("an audit sink cannot be opened in time; it is taken in when it can be", "sink", o.name)
	for told := false; ; {
		got := <-o.done
		if got.err == nil {
			l.welcome(m, got.sink)
			return
		}
		l.mu.Lock()
		m.last = got.err
		closed := l.closed
		l.mu.Unlock()
		if closed {
			return
		}
		if !told {
			l.logger.Error("an audit sink cannot be opened; it is tried again", "sink", o.name, "error", got.err)
			told = true
		}
		time.Sleep(retryAfter)
		go o.run()
	}
}

func (l *Log) welcome(m *sinkQueue, s Sink) {
	l.listen(m, s)
	l.mu.Lock()
	if l.closed {
		l.mu.Unlock()
		s.Close()
		return
	}
	m.sink, m.last, m.hung, m.came = s, nil, false, true
	l.down = l.hung()
	l.pending.note = true // what waits is written, and the sink is told what it lacks
	l.wake()
	l.mu.Unlock()
	l.logger.Info("the audit sink was opened", "sink", m.name)
}

// listen lets a sink record what it says about itself.
func (l *Log) listen(m *sinkQueue, s Sink) {
	if a, ok := s.(announcer); ok {
		a.Announce(func(unsigned bool, name string, details ...Pair) error {
			return l.announce(m, unsigned, name, details...)
		})
	}
}

// place finds the place in the chain of sinks that came late. The committer calls it before it makes a batch; mu is held.
func (l *Log) place() {
	for _, m := range l.members {
		if !m.came {
			continue
		}
		m.came = false
		f, ok := m.sink.(finder)
		switch {
		case !ok: // it has missed what there was
		case !l.begun:
			l.align()
		default:
			found := f.Last()
			if found.Seq > l.found.Seq {
				l.found = found
			}
			if found.Seq >= l.seq {
				l.leap(found.Seq + 1)
			}
			m.taken, m.gap, m.why = mark{found.Seq, found.Hash}, found.Seq+1, errLate
			if found.Seq > 0 && found.Seq == l.from.Seq && found.Hash != l.from.Hash {
				m.taken, m.gap, m.why = mark{}, 1, errBeside
			}
		}
	}
}

// begin is called before the first batch is made; mu is held. While no file has told where the chain ends, and one that is still being
// opened may, the chain begins above all numbers that it can have: there were never as many records as microseconds since 1970.
func (l *Log) begin() {
	if l.begun {
		return
	}
	l.begun = true
	if l.found.Seq == 0 && l.opensFile() {
		l.leap(uint64(l.options.Now().UnixMicro()))
		l.from = Found{Seq: l.seq, Hash: l.hash} // what stands behind it this run wrote
	}
}

// leap leaves out the numbers up to one, as if all sinks had missed those records: so each is told, and none seems to lack any
// that there were. What follows names no record before it, for none has that number.
func (l *Log) leap(to uint64) {
	for _, m := range l.members {
		m.missFrom(l.seq+1, errLeap)
	}
	l.seq = to
	rand.Read(l.hash[:])
}

// opensFile reports whether a file is still being opened; mu is held.
func (l *Log) opensFile() bool {
	for _, m := range l.members {
		if o, ok := m.sink.(*Opening); ok && o.isFile() {
			return true
		}
	}
	return false
}
