//go:build system

package ui

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"

	"github.com/syscollective/saltpeter/internal/test/testenv"
)

// patience is how long a page may take on a machine that does much else.
const patience = 2 * time.Minute

// browser is Chromium with a profile of its own.
type browser struct{ ctx context.Context }

// openBrowser gives the one that all tests share.
func openBrowser(t *testing.T) *browser {
	t.Helper()
	if chrome != nil {
		return chrome
	}
	path := testenv.RequireProgram(t, "chromium")
	profile, err := os.MkdirTemp("", "sp-ui-browser.")
	if err != nil {
		t.Fatal(err)
	}
	options := []chromedp.ExecAllocatorOption{
		chromedp.ExecPath(path), chromedp.NoFirstRun, chromedp.NoDefaultBrowserCheck, chromedp.Headless, chromedp.DisableGPU,
		chromedp.UserDataDir(profile), chromedp.WSURLReadTimeout(patience), chromedp.StartTimeout(patience),
	}
	for _, flag := range []string{"disable-quic", "disable-background-networking", "disable-component-update", "disable-sync", "disable-extensions"} {
		options = append(options, chromedp.Flag(flag, true))
	}
	if os.Geteuid() == 0 { // Chromium does not start as root otherwise
		options = append(options, chromedp.NoSandbox)
	}
	alloc, stop := chromedp.NewExecAllocator(context.Background(), options...)
	ctx, closed := chromedp.NewContext(alloc)
	cleanUp = append(cleanUp, func() { closed(); stop(); _ = os.RemoveAll(profile) })
	if err := chromedp.Do(ctx, chromedp.Navigate("about:blank")); err != nil {
		t.Fatalf("start Chromium: %v", err)
	}
	chrome = &browser{ctx}
	return chrome
}

// look is how a page is looked at.
type look struct {
	width    int64
	dark     bool
	noScript bool
}

func (l look) String() string {
	words := []string{fmt.Sprint(l.width), "light", "script"}
	if l.dark {
		words[1] = "dark"
	}
	if l.noScript {
		words[2] = "noscript"
	}
	return strings.Join(words, "-")
}

// tab is a page that is open.
type tab struct {
	t   *testing.T
	ctx context.Context

	mu    sync.Mutex // guards wrong
	wrong []string   // what the browser complained of
}

func (b *browser) tab(t *testing.T, l look) *tab {
	t.Helper()
	ctx, closed := chromedp.NewContext(b.ctx)
	t.Cleanup(closed)
	p := &tab{t: t, ctx: ctx}
	if err := chromedp.Listen(ctx, p.listen); err != nil {
		t.Fatal(err)
	}
	scheme := "light"
	if l.dark {
		scheme = "dark"
	}
	call(p, log.Enable, cdp.Empty{})
	call(p, emulation.SetDeviceMetricsOverride, emulation.SetDeviceMetricsOverrideParams{Width: l.width, Height: 900, DeviceScaleFactor: 1, Mobile: l.width < 800})
	call(p, emulation.SetTimezoneOverride, emulation.SetTimezoneOverrideParams{TimezoneID: "Europe/Zurich"})
	call(p, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}}})
	call(p, emulation.SetScriptExecutionDisabled, emulation.SetScriptExecutionDisabledParams{Value: l.noScript})
	return p
}

// call sends a command to the browser.
func call[P, R any](p *tab, command cdp.Command[P, R], params P) {
	p.t.Helper()
	if _, err := chromedp.Call(p.ctx, command, params); err != nil {
		p.t.Fatalf("%s: %v", command.Method, err)
	}
}

// listen gathers errors of scripts, and what the browser refused because of the page's policy.
func (p *tab) listen(event any) {
	text := ""
	switch e := event.(type) {
	case *runtime.EventExceptionThrown:
		text = e.ExceptionDetails.Text
		if e.ExceptionDetails.Exception != nil {
			text += " " + e.ExceptionDetails.Exception.Description
		}
	case *log.EventEntryAdded:
		if e.Entry.Level == log.EntryLevelError && !strings.Contains(e.Entry.Text, "ERR_CONNECTION") {
			text = e.Entry.Text + " " + e.Entry.URL
		}
	}
	if text != "" {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.wrong = append(p.wrong, text)
	}
}

// clean fails the test if the browser complained of anything.
func (p *tab) clean() {
	p.t.Helper()
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.wrong) > 0 {
		p.t.Errorf("the browser complains: %s", strings.Join(p.wrong, "\n"))
		p.wrong = nil
	}
}

func (p *tab) do(actions ...chromedp.Action[chromedp.Void]) {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.ctx, patience)
	defer cancel()
	if err := chromedp.Do(ctx, actions...); err != nil {
		p.t.Fatalf("%v", err)
	}
}

// open goes to a page, also while the one before is about to go somewhere.
func (p *tab) open(address string) {
	p.t.Helper()
	for {
		ctx, cancel := context.WithTimeout(p.ctx, patience)
		err := chromedp.Do(ctx, chromedp.Navigate(address))
		cancel()
		if err == nil {
			return
		}
		if !strings.Contains(err.Error(), "ERR_ABORTED") {
			p.t.Fatalf("open %s: %v", address, err)
		}
	}
}

// eval gives what an expression is in the page.
func eval[T any](p *tab, expression string) T {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.ctx, patience)
	defer cancel()
	value, err := chromedp.Run(ctx, chromedp.Evaluate[T](expression, chromedp.EvalAwaitPromise))
	if err != nil {
		p.t.Fatalf("evaluate %.200s: %v", expression, err)
	}
	return value
}

// until waits for an expression to be true in the page, through whatever it loads meanwhile.
func (p *tab) until(what, expression string) {
	p.t.Helper()
	for deadline := time.Now().Add(patience); ; time.Sleep(50 * time.Millisecond) {
		ctx, cancel := context.WithTimeout(p.ctx, patience)
		ok, err := chromedp.Run(ctx, chromedp.Evaluate[bool]("!!("+expression+")"))
		cancel()
		if ok && err == nil {
			return
		}
		if time.Now().After(deadline) {
			p.t.Fatalf("not within %s: %s (%v); the page says:\n%s", patience, what, err, eval[string](p, "document.body.innerText.slice(0, 2000)"))
		}
	}
}

// says waits for a text in the part of the page that a selector means.
func (p *tab) says(selector, text string) {
	p.t.Helper()
	wanted, _ := json.Marshal(text)
	p.until(selector+" says "+text, fmt.Sprintf("[...document.querySelectorAll(%q)].some((e) => e.textContent.includes(%s))", selector, wanted))
}

// click presses the mouse on what a selector means.
func (p *tab) click(selector string) {
	p.t.Helper()
	p.until("one can click "+selector, fmt.Sprintf("document.querySelector(%q)?.checkVisibility() && !document.querySelector(%[1]q).disabled", selector))
	at := p.place(selector)
	p.do(chromedp.MouseClickXY(at[0], at[1]))
}

// place gives the middle of an element, which it brings into view.
func (p *tab) place(selector string) []float64 {
	p.t.Helper()
	return eval[[]float64](p, fmt.Sprintf(`(() => {
		const e = document.querySelector(%q);
		e.scrollIntoView({ block: 'nearest' });
		const r = e.getBoundingClientRect();
		return [r.x + r.width / 2, r.y + r.height / 2];
	})()`, selector))
}

// write types a text into a field.
func (p *tab) write(selector, text string) {
	p.t.Helper()
	p.click(selector)
	p.keys(text)
}

// keys types on the keyboard, where the focus is.
func (p *tab) keys(text string) {
	p.t.Helper()
	for _, r := range text {
		key, code := string(r), int64(0)
		down := input.DispatchKeyEventParams{Type: input.DispatchKeyEventTypeKeyDown, Key: key, Text: key}
		if special, ok := named[r]; ok {
			down.Key, down.Code, code, down.Text = special.name, special.name, special.code, special.text
			down.WindowsVirtualKeyCode = code
		}
		call(p, input.DispatchKeyEvent, down)
		call(p, input.DispatchKeyEvent, input.DispatchKeyEventParams{Type: input.DispatchKeyEventTypeKeyUp, Key: down.Key, Code: down.Code, WindowsVirtualKeyCode: code})
	}
}

// named are keys that write nothing.
var named = map[rune]struct {
	name string
	code int64
	text string
}{'\t': {"Tab", 9, ""}, '\r': {"Enter", 13, "\r"}, '\x1b': {"Escape", 27, ""}}

// reach goes to an element as a person without a mouse does: with the tabulator.
func (p *tab) reach(selector string) {
	p.t.Helper()
	for range 300 {
		if eval[bool](p, fmt.Sprintf("!!document.activeElement?.matches(%q)", selector)) {
			return
		}
		p.keys("\t")
	}
	p.t.Fatalf("the tabulator does not come to %s", selector)
}

// point moves the pointer onto an element.
func (p *tab) point(selector string) {
	p.t.Helper()
	at := p.place(selector)
	p.do(chromedp.MouseEvent(input.DispatchMouseEventTypeMouseMoved, at[0], at[1]))
}
