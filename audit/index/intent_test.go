package index

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/audit/chain"
)

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func openWriter(t testing.TB, maxSize int64) (*audit.Log, string) {
	path := filepath.Join(t.TempDir(), "audit.jsonl")
	file, err := audit.OpenFile(path, audit.FileOptions{MaxSize: maxSize})
	check(t, err)
	l, err := audit.New(audit.Options{Sinks: []audit.Sink{file}, Node: "n1", Timeout: time.Minute})
	check(t, err)
	t.Cleanup(func() { l.Close() })
	return l, path
}

func newChange(n int) *audit.Record {
	return &audit.Record{Time: time.Now().Add(time.Duration(n) * time.Millisecond), Name: "CreateUser", Node: "n1",
		RequestID: fmt.Sprint(n), ReadOnly: n%5 == 4, Identity: audit.Identity{Type: "Root"}}
}

// outcomes pages through a search, and returns the error code of each request.
func outcomes(t *testing.T, o Options, code string) map[string]string {
	t.Helper()
	x := Open(o)
	defer x.Close()
	found := map[string]string{}
	for q := (Query{All: true, Event: "CreateUser", Error: code, Limit: 97, Bytes: 1 << 20}); ; {
		page, err := x.Search(t.Context(), q)
		check(t, err)
		for _, h := range page.Hits {
			var e struct{ RequestID, ErrorCode string }
			check(t, json.Unmarshal(h.Line, &e))
			if _, twice := found[e.RequestID]; twice {
				t.Fatalf("found twice: %s", h.Line)
			}
			found[e.RequestID] = e.ErrorCode
		}
		if q.After = page.More; q.After == nil {
			return found
		}
	}
}

func TestEachChangeIsOneEvent(t *testing.T) {
	for name, c := range map[string]struct{ changes, maxSize int }{"chunks": {2500, 0}, "files": {300, 10 << 10}} {
		t.Run(name, func(t *testing.T) {
			l, path := openWriter(t, int64(c.maxSize))
			rng := rand.New(rand.NewPCG(1, 2))
			ended, interrupted := map[string]string{}, map[string]string{}
			var open []*audit.Record
			for n := range c.changes {
				open = append(open, newChange(n))
				check(t, l.Intend(nil, open[len(open)-1]))
				if len(open) < 50 {
					continue
				}
				i := rng.IntN(len(open))
				e := open[i]
				open = slices.Delete(open, i, i+1)
				if rng.IntN(5) == 0 {
					l.Withdraw(e)
					continue
				}
				check(t, l.Conclude(e))
				if !e.ReadOnly && rng.IntN(5) == 0 { // A late record can be written twice.
					check(t, l.Conclude(e))
				}
				ended[e.RequestID] = ""
			}
			for _, e := range open {
				interrupted[e.RequestID] = chain.UnknownOutcome
			}
			if got := outcomes(t, Options{Path: path, Running: l.Running}, ""); !maps.Equal(got, ended) {
				t.Errorf("while the node runs: %d events, want %d", len(got), len(ended))
			}
			restarted, _ := openWriter(t, 0)
			after := Options{Path: path, Running: restarted.Running}
			if got := outcomes(t, after, chain.UnknownOutcome); !maps.Equal(got, interrupted) {
				t.Errorf("%d unknown outcomes, want %d", len(got), len(interrupted))
			}
			maps.Copy(ended, interrupted)
			if got := outcomes(t, after, ""); !maps.Equal(got, ended) {
				t.Errorf("after a restart: %d events, want %d", len(got), len(ended))
			}
		})
	}
}

func TestChangeThatBeginsDuringASearchIsNotInterrupted(t *testing.T) {
	l, path := openWriter(t, 0)
	running := func() func([]byte) bool {
		defer func() { check(t, l.Intend(nil, newChange(1))) }()
		return l.Running()
	}
	if got := outcomes(t, Options{Path: path, Running: running}, ""); len(got) != 0 {
		t.Errorf("found %v", got)
	}
}

// Releases 1 to 4 indexed an intent like any other record.
func TestIndexOfAnEarlierReleaseIsRebuilt(t *testing.T) {
	for _, rolledBack := range []bool{false, true} {
		l, path := openWriter(t, 0)
		check(t, l.Append(newChange(0)))
		want := map[string]string{"0": ""}
		if rolledBack {
			check(t, l.Intend(nil, newChange(1)))
			want["1"] = chain.UnknownOutcome
		}
		info, err := os.Stat(path)
		check(t, err)
		f, err := openLog(path, path+".index", info)
		check(t, err)
		text, err := os.ReadFile(path)
		check(t, err)
		rows := newTail(0, noTime)
		for line := range bytes.Lines(text) {
			var rec chain.Record
			check(t, rec.Read(line[:len(line)-1]))
			rows.add(&rec, rows.end)
			rows.end += int64(len(line))
		}
		old, err := binary.Append([]byte("LSAIDX01"), binary.BigEndian, f.hash)
		check(t, err)
		check(t, os.Mkdir(path+".index", 0o700))
		check(t, os.WriteFile(f.indexPath, rows.appendChunk(old), 0o600))

		if err := f.load(); err == nil {
			t.Errorf("with intents %t: the old index was loaded", rolledBack)
		}
		if got := outcomes(t, Options{Path: path}, ""); !maps.Equal(got, want) {
			t.Errorf("with intents %t: found %v", rolledBack, got)
		}
	}
}

// Whatever a caller sends, the intent fits in a datagram and yields the event. No line makes the reader panic.
func FuzzIntent(f *testing.F) {
	f.Add(`"},"operation":"Decrypt`, uint16(1))
	f.Add("\x00\xff\\", uint16(30000))
	f.Add(`{"eventSource":"lockstep","eventName":"AuditIntent","serviceEventDetails":{"context":{}}}`, uint16(400))
	f.Fuzz(func(t *testing.T, text string, times uint16) {
		var r eventReader
		r.read([]byte(text))
		text = strings.Repeat(text[:min(len(text), 100)], int(times))
		l, path := openWriter(t, 0)
		e := newChange(0)
		e.UserAgent, e.Resources = text, []audit.Resource{{ARN: "arn:key"}, {ARN: text}}
		e.Parameters = []audit.Pair{audit.Document("a", text), audit.Document("b", text), audit.Document("c", text)}
		e.Response = e.Parameters
		check(t, l.Intend(make([]byte, 16), e))
		all, err := os.ReadFile(path)
		check(t, err)
		line := bytes.Split(all, []byte("\n"))[1]
		if len(line) >= 48<<10 || !json.Valid(line) || bytes.Contains(line, []byte(`"eventName":"CreateUser"`)) {
			t.Fatalf("%d bytes: %.2000s", len(line), line)
		}
		if event := r.read(line); !json.Valid(event) || string(r.Name) != e.Name || string(r.Type) != "AwsApiCall" ||
			string(r.Resources[0].ARN) != "arn:key" || string(r.Node) != "n1" {
			t.Fatalf("%.2000s", event)
		}
	})
}
