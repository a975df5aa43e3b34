package logincmd

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"time"
)

// loginPatience is how long a login waits for the browser. The console forgets an unfinished sign-in as soon.
const loginPatience = 10 * time.Minute

// awaitBrowser listens on a loopback port, and redeems the code that the browser brings there.
func (a commands) awaitBrowser(ctx context.Context, page string, query url.Values, open bool,
	redeem func(code string) error) error {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return fmt.Errorf("%w: use --paste to log in without a local port", err)
	}
	back := &wayBack{state: rand.Text(), redeem: redeem, done: make(chan error, 1)}
	server := &http.Server{Handler: back, ReadHeaderTimeout: 10 * time.Second, MaxHeaderBytes: 64 << 10}
	go server.Serve(listener)
	defer server.Close()

	query.Set("port", strconv.Itoa(listener.Addr().(*net.TCPAddr).Port))
	query.Set("state", back.state)
	page += query.Encode()
	invitation := "Open this address in a browser on this machine:"
	if open && a.openBrowser(page) == nil {
		invitation = "Use your browser to sign in. If it does not open, go to:"
	}
	fmt.Fprintf(a.Err, "%s\n\n  %s\n\nWaiting for sign-in. For a browser on another machine, rerun with --paste.\n",
		invitation, page)
	select {
	case err := <-back.done:
		return err
	case <-time.After(loginPatience):
		return errors.New("the browser sign-in did not finish within 10 minutes, so you are not logged in")
	case <-ctx.Done():
		return ctx.Err()
	}
}

// openBrowser starts the person's browser, and does not wait for it.
func (a commands) openBrowser(page string) error {
	program := strings.Fields(a.Env("BROWSER"))
	switch {
	case len(program) > 0:
	case runtime.GOOS == "darwin":
		program = []string{"open"}
	case runtime.GOOS == "windows":
		program = []string{"rundll32", "url.dll,FileProtocolHandler"}
	case a.Env("DISPLAY")+a.Env("WAYLAND_DISPLAY") == "":
		return errors.ErrUnsupported // xdg-open would start a browser in the terminal.
	default:
		program = []string{"xdg-open"}
	}
	cmd := exec.Command(program[0], append(program[1:], page)...)
	if err := cmd.Start(); err != nil {
		return err
	}
	go cmd.Wait()
	return nil
}

// wayBack serves the loopback port. Any web page can send requests there, so only one with the state counts.
type wayBack struct {
	state  string
	redeem func(code string) error
	done   chan error // receives the outcome, after the browser has its answer

	once    sync.Once
	outcome error
}

const resultPage = `<!doctype html>
<html lang="en" style="background: Canvas">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta name="color-scheme" content="light dark">
<title>%[1]s · Lockstep</title>
<link rel="icon" href="data:,">
<main style="margin: 15vh auto; max-width: 30rem; padding: 1rem; font: 1rem/1.5 system-ui, sans-serif">
<h1>%[1]s</h1>
<p>%[2]s</p>
</main>
`

func (b *wayBack) ServeHTTP(w http.ResponseWriter, q *http.Request) {
	query := q.URL.Query()
	if subtle.ConstantTimeCompare([]byte(query.Get("state")), []byte(b.state)) != 1 {
		showResult(w, http.StatusBadRequest, "This page belongs to a different login",
			"Open the address that the terminal shows.")
		return
	}
	b.once.Do(func() {
		b.outcome = errors.New("the login was cancelled in the browser")
		if code := query.Get("code"); code != "" {
			b.outcome = b.redeem(code)
		}
	})
	if b.outcome == nil {
		showResult(w, http.StatusOK, "You are logged in", "Close this tab, and go back to the terminal.")
	} else {
		showResult(w, http.StatusForbidden, "You are not logged in", "See the terminal for details. Close this tab.")
	}
	select {
	case b.done <- b.outcome:
	default:
	}
}

// showResult sends a whole page at once, because the command exits next.
func showResult(w http.ResponseWriter, status int, title, text string) {
	page, h := fmt.Sprintf(resultPage, title, text), w.Header()
	h.Set("Content-Type", "text/html; charset=utf-8")
	h.Set("Content-Length", strconv.Itoa(len(page)))
	h.Set("Content-Security-Policy", "default-src 'none'; style-src 'unsafe-inline'; img-src data:")
	h.Set("Cache-Control", "no-store")
	w.WriteHeader(status)
	_, _ = w.Write([]byte(page)) // The outcome does not depend on a browser that has left.
	_ = http.NewResponseController(w).Flush()
}
