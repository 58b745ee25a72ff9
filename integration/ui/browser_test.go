//go:build system

package ui

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"

	"github.com/syscollective/saltpeter/integration/rig"
	"github.com/syscollective/saltpeter/internal/test/await"
	"github.com/syscollective/saltpeter/internal/test/testenv"
)

// browser is a Chromium process with its own profile.
type browser struct{ ctx context.Context }

// sharedBrowser returns the browser that all tests share, and starts it on first use.
func sharedBrowser(t *testing.T) *browser {
	t.Helper()
	if cachedBrowser != nil {
		return cachedBrowser
	}
	path := testenv.RequireProgram(t, "chromium")
	profile, err := os.MkdirTemp("", "sp-ui-browser.")
	if err != nil {
		t.Fatal(err)
	}
	options := []chromedp.ExecAllocatorOption{
		chromedp.ExecPath(path), chromedp.NoFirstRun, chromedp.NoDefaultBrowserCheck, chromedp.Headless,
		chromedp.DisableGPU,
		chromedp.UserDataDir(profile), chromedp.WSURLReadTimeout(await.Limit), chromedp.StartTimeout(await.Limit),
	}
	for _, flag := range []string{
		"disable-quic", "disable-background-networking", "disable-component-update", "disable-sync",
		"disable-extensions",
		"disable-lcd-text", // colored edges of letters would make screenshots larger
	} {
		options = append(options, chromedp.Flag(flag, true))
	}
	if os.Geteuid() == 0 { // Chromium won't start as root with its sandbox enabled
		options = append(options, chromedp.NoSandbox)
	}
	allocCtx, cancelAlloc := chromedp.NewExecAllocator(context.Background(), options...)
	ctx, cancel := chromedp.NewContext(allocCtx)
	cleanups = append(cleanups, func() { cancel(); cancelAlloc(); _ = os.RemoveAll(profile) })
	if err := chromedp.Do(ctx, chromedp.Navigate("about:blank")); err != nil {
		t.Fatalf("start Chromium: %v", err)
	}
	cachedBrowser = &browser{ctx}
	return cachedBrowser
}

// displayMode is the viewport width, color scheme and JavaScript setting of a tab.
type displayMode struct {
	width    int64
	dark     bool
	noScript bool
}

func (m displayMode) String() string {
	parts := []string{fmt.Sprint(m.width), "light", "script"}
	if m.dark {
		parts[1] = "dark"
	}
	if m.noScript {
		parts[2] = "noscript"
	}
	return strings.Join(parts, "-")
}

// tab is an open browser tab.
type tab struct {
	t   *testing.T
	ctx context.Context

	mu            sync.Mutex // guards consoleErrors
	consoleErrors []string   // script exceptions and errors that the browser logged
}

func (b *browser) newTab(t *testing.T, mode displayMode) *tab {
	t.Helper()
	ctx, cancel := chromedp.NewContext(b.ctx)
	t.Cleanup(cancel)
	p := &tab{t: t, ctx: ctx}
	if err := chromedp.Listen(ctx, p.recordError); err != nil {
		t.Fatal(err)
	}
	sendCommand(p, log.Enable, cdp.Empty{})
	sendCommand(p, emulation.SetDeviceMetricsOverride, emulation.SetDeviceMetricsOverrideParams{
		Width: mode.width, Height: 900, DeviceScaleFactor: 1, Mobile: mode.width < 800,
	})
	sendCommand(p, emulation.SetTimezoneOverride, emulation.SetTimezoneOverrideParams{TimezoneID: "Europe/Zurich"})
	p.setDarkMode(mode.dark)
	sendCommand(p, emulation.SetScriptExecutionDisabled,
		emulation.SetScriptExecutionDisabledParams{Value: mode.noScript})
	return p
}

func (p *tab) setDarkMode(dark bool) {
	p.t.Helper()
	scheme := "light"
	if dark {
		scheme = "dark"
	}
	sendCommand(p, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{
		Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}},
	})
}

// sendCommand sends a DevTools protocol command to the tab.
func sendCommand[P, R any](p *tab, command cdp.Command[P, R], params P) {
	p.t.Helper()
	if _, err := chromedp.Call(p.ctx, command, params); err != nil {
		p.t.Fatalf("%s: %v", command.Method, err)
	}
}

// recordError handles a browser event. It records script exceptions and logged errors, such as violations of the page's
// content security policy. It ignores connection errors.
func (p *tab) recordError(event any) {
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
		p.consoleErrors = append(p.consoleErrors, text)
	}
}

// assertNoErrors fails the test if the browser has reported errors since the last call.
func (p *tab) assertNoErrors() {
	p.t.Helper()
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.consoleErrors) > 0 {
		p.t.Errorf("browser console errors: %s", strings.Join(p.consoleErrors, "\n"))
		p.consoleErrors = nil
	}
}

func (p *tab) runActions(actions ...chromedp.Action[chromedp.Void]) {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.ctx, await.Limit)
	defer cancel()
	if err := chromedp.Do(ctx, actions...); err != nil {
		p.t.Fatalf("run browser actions: %v", err)
	}
}

// navigate loads url. It retries if a navigation by the previous page aborts the load.
func (p *tab) navigate(url string) {
	p.t.Helper()
	for {
		ctx, cancel := context.WithTimeout(p.ctx, await.Limit)
		err := chromedp.Do(ctx, chromedp.Navigate(url))
		cancel()
		if err == nil {
			return
		}
		if !strings.Contains(err.Error(), "ERR_ABORTED") {
			p.t.Fatalf("open %s: %v", url, err)
		}
	}
}

// eval evaluates a JavaScript expression in the page and returns its value.
func eval[T any](p *tab, expression string) T {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.ctx, await.Limit)
	defer cancel()
	value, err := chromedp.Run(ctx, chromedp.Evaluate[T](expression, chromedp.EvalAwaitPromise))
	if err != nil {
		p.t.Fatalf("evaluate %.200s: %v", expression, err)
	}
	return value
}

// isTrue reports whether the page has loaded, and a JavaScript expression is true in it. An exception counts as false.
func (p *tab) isTrue(expression string) bool {
	ctx, cancel := context.WithTimeout(p.ctx, await.Limit)
	defer cancel()
	ok, err := chromedp.Run(ctx, chromedp.Evaluate[bool]("document.readyState === 'complete' && !!("+expression+")"))
	return ok && err == nil
}

// waitFor waits until a JavaScript expression is true in the page, even if other pages load in the meantime.
func (p *tab) waitFor(description, expression string) {
	p.t.Helper()
	p.waitUntil(description, func() bool { return p.isTrue(expression) })
}

// waitUntil calls condition until it returns true. If that never happens, it fails the test with the page's text.
func (p *tab) waitUntil(description string, condition func() bool) {
	p.t.Helper()
	err := rig.Await(p.ctx, description, func() error {
		if !condition() {
			return errors.New("timed out")
		}
		return nil
	})
	if err != nil {
		p.t.Fatalf("%v; page text:\n%s", err, eval[string](p, "document.body.innerText.slice(0, 2000)"))
	}
}

// hasTextJS returns a JavaScript expression that is true if an element that matches selector contains text.
func hasTextJS(selector, text string) string {
	quoted, _ := json.Marshal(text)
	return fmt.Sprintf("[...document.querySelectorAll(%q)].some((e) => e.textContent.includes(%s))", selector, quoted)
}

// waitForText waits until an element that matches selector contains text.
func (p *tab) waitForText(selector, text string) {
	p.t.Helper()
	p.waitFor(selector+" says "+text, hasTextJS(selector, text))
}

// click waits until the element that matches selector is visible and enabled, and clicks it with the mouse.
func (p *tab) click(selector string) {
	p.t.Helper()
	p.waitFor("one can click "+selector,
		fmt.Sprintf("document.querySelector(%q)?.checkVisibility() && !document.querySelector(%[1]q).disabled",
			selector))
	p.waitUntil("a click that hits "+selector, func() bool {
		center := p.hover(selector)
		eval[bool](p, fmt.Sprintf(cancelMissedClickJS, selector))
		p.runActions(chromedp.MouseClickXY(center[0], center[1]))
		return !p.isTrue("window.hasClickMissed")
	})
}

// cancelMissedClickJS cancels the next click if the element for the given selector has moved away, as it does when a
// notice appears above it.
const cancelMissedClickJS = `addEventListener('click', (e) => {
	const { left, right, top, bottom } = document.querySelector(%q).getBoundingClientRect();
	window.hasClickMissed = e.x < left - 1 || e.x > right + 1 || e.y < top - 1 || e.y > bottom + 1;
	if (window.hasClickMissed) {
		e.preventDefault();
		e.stopImmediatePropagation();
	}
}, { capture: true, once: true }), window.hasClickMissed = false`

// centerOf scrolls an element into view and returns the x and y coordinates of its center.
func (p *tab) centerOf(selector string) []float64 {
	p.t.Helper()
	return eval[[]float64](p, fmt.Sprintf(`(() => {
		const e = document.querySelector(%q);
		e.scrollIntoView({ block: 'nearest' });
		const r = e.getBoundingClientRect();
		return [r.x + r.width / 2, r.y + r.height / 2];
	})()`, selector))
}

// typeInto clicks a field and types text into it.
func (p *tab) typeInto(selector, text string) {
	p.t.Helper()
	p.click(selector)
	p.pressKeys(text)
}

// pressKeys sends a key press to the focused element for each character of text.
func (p *tab) pressKeys(text string) {
	p.t.Helper()
	for _, r := range text {
		key, code := string(r), int64(0)
		down := input.DispatchKeyEventParams{Type: input.DispatchKeyEventTypeKeyDown, Key: key, Text: key}
		if special, ok := specialKeys[r]; ok {
			down.Key = special.name
			down.Code = special.name
			code = special.code
			down.Text = special.text
			down.WindowsVirtualKeyCode = code
			down.Modifiers = special.modifiers
		}
		sendCommand(p, input.DispatchKeyEvent, down)
		sendCommand(p, input.DispatchKeyEvent, input.DispatchKeyEventParams{
			Type: input.DispatchKeyEventTypeKeyUp, Key: down.Key, Code: down.Code, WindowsVirtualKeyCode: code,
		})
	}
}

// specialKeys maps control characters and symbols to the keys that pressKeys sends for them.
var specialKeys = map[rune]struct {
	name      string
	code      int64
	text      string
	modifiers int64
}{
	'\t':   {name: "Tab", code: 9},
	'⇤':    {name: "Tab", code: 9, modifiers: shiftModifier},
	'\r':   {name: "Enter", code: 13, text: "\r"},
	'\x1b': {name: "Escape", code: 27},
	'←':    {name: "ArrowLeft", code: 37},
	'→':    {name: "ArrowRight", code: 39},
	'↓':    {name: "ArrowDown", code: 40},
}

const shiftModifier = 8

// open loads url, and waits until the page's script has run.
func (p *tab) open(url string) {
	p.t.Helper()
	p.navigate(url)
	p.waitForScript()
}

func (p *tab) waitForScript() {
	p.t.Helper()
	p.waitFor("the script to run", "!document.getElementById('keys').hidden")
}

// waitForFocus waits until the element that matches selector has the focus.
func (p *tab) waitForFocus(selector string) {
	p.t.Helper()
	p.waitFor("the focus on "+selector, fmt.Sprintf("document.activeElement.matches(%q)", selector))
}

// tabTo presses Tab until the element that matches selector has the focus, as a keyboard user would.
func (p *tab) tabTo(selector string) {
	p.t.Helper()
	p.waitFor(selector+" to be enabled", fmt.Sprintf("!document.querySelector(%q).disabled", selector))
	for range 300 {
		if p.isTrue(fmt.Sprintf("document.activeElement?.matches(%q)", selector)) {
			return
		}
		p.pressKeys("\t")
	}
	p.t.Fatalf("the Tab key never reaches %s", selector)
}

// hover moves the mouse pointer onto an element, and returns its position. A live update can move the element until the
// pointer is on it.
func (p *tab) hover(selector string) (center []float64) {
	p.t.Helper()
	p.waitFor(selector, fmt.Sprintf("document.querySelector(%q)", selector))
	p.waitUntil("the pointer to rest on "+selector, func() bool {
		center = p.centerOf(selector)
		p.runActions(chromedp.MouseEvent(input.DispatchMouseEventTypeMouseMoved, center[0], center[1]))
		return slices.Equal(p.centerOf(selector), center)
	})
	return center
}
