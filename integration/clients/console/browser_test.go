// Package console tests the console in Chromium, against real clusters. With LOCKSTEP_SCREENSHOTS=DIR, it saves a
// screenshot of every page.
package console

import (
	"context"
	_ "embed"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"github.com/lockstep-kms/lockstep/integration/clients/cluster"
	"github.com/lockstep-kms/lockstep/integration/clients/need"
)

func TestMain(m *testing.M) { cluster.Main(m) }

// browser drives Chromium as a person would, by the text on buttons and labels.
type browser struct {
	*testing.T
	ctx context.Context
}

func open(t *testing.T) *browser {
	path := need.Program(t, "chromium")
	b := &browser{T: t}
	ctx, stop := chromedp.NewExecAllocator(context.Background(), append(chromedp.DefaultExecAllocatorOptions[:],
		chromedp.ExecPath(path), chromedp.NoSandbox, chromedp.DisableGPU, chromedp.IgnoreCertErrors, chromedp.WindowSize(1600, 1000),
		chromedp.WSURLReadTimeout(2*time.Minute), chromedp.Env("TZ=Asia/Tokyo"), chromedp.Flag("font-render-hinting", "none"), chromedp.Flag("disable-lcd-text", true),
		chromedp.Flag("disable-background-networking", true), chromedp.Flag("disable-component-update", true), chromedp.Flag("no-proxy-server", true),
		chromedp.Flag("host-resolver-rules", "MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE localhost"))...)
	t.Cleanup(stop)
	b.ctx, stop = chromedp.NewContext(ctx)
	t.Cleanup(stop)
	b.must(chromedp.Do(b.ctx, chromedp.Navigate("about:blank")))
	return b
}

func (b *browser) must(err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

func (b *browser) do(steps ...chromedp.Action[chromedp.Void]) {
	b.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, time.Minute)
	defer cancel()
	b.must(chromedp.Do(ctx, steps...))
}

// script formats a JavaScript expression, inserting each text as a quoted string for a %s.
func script(format string, texts ...string) string {
	quoted := make([]any, len(texts))
	for i, text := range texts {
		quoted[i], _ = json.Marshal(text)
	}
	return fmt.Sprintf(format, quoted...)
}

func eval[T any](b *browser, expression string) T {
	b.Helper()
	value, err := chromedp.Run(b.ctx, chromedp.Evaluate[T](expression))
	if err != nil {
		b.Fatalf("%.300s: %v", expression, err)
	}
	return value
}

func (b *browser) text(selector string) string {
	b.Helper()
	return eval[string](b, script(`document.querySelector(%s).innerText`, selector))
}

func (b *browser) until(condition string) {
	b.Helper()
	tick := time.Tick(30 * time.Millisecond)
	for end := time.Now().Add(30 * time.Second); time.Now().Before(end); <-tick {
		if ok, _ := chromedp.Run(b.ctx, chromedp.Evaluate[bool](`document.readyState == "complete" && Boolean(`+condition+`)`)); ok {
			return
		}
	}
	b.Fatalf("never true: %s\nat %s:\n%.700s", condition, eval[string](b, "location.href"), b.text("main, body:not(:has(main))"))
}

// sees waits until the texts are visible on the page.
func (b *browser) sees(texts ...string) {
	b.Helper()
	for _, text := range texts {
		b.until(script(`document.body.innerText.includes(%s)`, text))
	}
}

// lacks fails if any of the texts occurs in the page or its URL, even if it is hidden.
func (b *browser) lacks(texts ...string) {
	b.Helper()
	page := eval[string](b, `location.href + document.documentElement.outerHTML`)
	for _, text := range texts {
		if strings.Contains(page, text) {
			b.Errorf("%s has %q", eval[string](b, "location.href"), text)
		}
	}
}

func (b *browser) visit(address string) {
	b.Helper()
	b.do(chromedp.Navigate(address))
}

// press clicks the visible control whose text equals words, or else the last one whose text starts with words.
func (b *browser) press(words string) {
	b.Helper()
	find := script(`((words) => {
		const all = [...document.querySelectorAll("a, button, summary, label.tick")].filter((e) => e.checkVisibility());
		return all.find((e) => e.innerText == words) ?? all.findLast((e) => e.innerText.startsWith(words));
	})(%s)`, words)
	b.until(find)
	at := eval[[]float64](b, `((e) => { e.scrollIntoView({block: "center"}); const r = e.getClientRects()[0]; return [r.x + r.width/2, r.y + r.height/2] })(`+find+`)`)
	b.do(chromedp.MouseClickXY(at[0], at[1]))
}

// click is like press for a control that leads to another page.
func (b *browser) click(words string) {
	b.Helper()
	b.navigate(func() { b.press(words) })
}

// navigate runs an action that leads to another page, and waits for that page.
func (b *browser) navigate(by func()) {
	b.Helper()
	eval[bool](b, `window.left = true`)
	by()
	b.until(`!window.left && document.body.dataset.page != "onward"`)
}

func (b *browser) back() {
	b.Helper()
	b.navigate(func() { eval[bool](b, "history.back(), true") })
}

// fill types into form fields. Its arguments alternate between a label and the text.
func (b *browser) fill(pairs ...string) {
	b.Helper()
	for i := 0; i < len(pairs); i += 2 {
		b.until(script(`((label, text) => {
			const field = [...document.querySelectorAll("input, textarea, select")].find((e) => e.checkVisibility() && (e.ariaLabel ?? e.labels[0].firstChild.textContent) == label);
			field.focus();
			field.value = text;
			return field.dispatchEvent(new Event("input", {bubbles: true}));
		})(%s, %s)`, pairs[i], pairs[i+1]))
	}
}

func (b *browser) signIn(address, id, secret string) {
	b.Helper()
	b.visit(address + "/ui/sign-in")
	b.fill("Access key ID", id, "Secret access key", secret)
	b.click("Sign in")
	b.sees("Sign out")
}

//go:embed testdata/audit.js
var audit string

// checkPage checks the page against the rules of audit.js at narrow and wide widths, in dark and light mode, and takes
// the screenshots.
func (b *browser) checkPage(name string) {
	b.Helper()
	for _, width := range []int64{360, 1600} {
		b.do(chromedp.EmulateViewport(width, 800))
		for _, colours := range []string{"dark", "light"} {
			_, err := chromedp.Call(b.ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: colours}}})
			b.must(err)
			for _, fault := range eval[[]string](b, audit) {
				b.Errorf("%s, %s, %d pixels: %s", name, colours, width, fault)
			}
			if dir := os.Getenv("LOCKSTEP_SCREENSHOTS"); dir != "" {
				picture, err := chromedp.Run(b.ctx, chromedp.FullScreenshot(100))
				b.must(err)
				b.must(os.MkdirAll(dir, 0o755))
				b.must(os.WriteFile(filepath.Join(dir, fmt.Sprintf("%s-%s-%d.png", name, colours, width)), picture, 0o644))
			}
		}
	}
}
