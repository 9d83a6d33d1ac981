package browser

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"
)

// ErrMissing is returned by [Open] if Chromium is not installed.
var ErrMissing = errors.New("there is no program called chromium: install it, on Debian with apt-get install chromium")

// Page is a tab in a dedicated browser process. It is not safe for concurrent use.
type Page struct {
	ctx     context.Context
	cancels []context.CancelFunc
	origin  string
	shots   string // screenshot directory; empty disables screenshots

	mu       sync.Mutex
	problems []string // requests to other origins, and errors in the page; guarded by mu
}

// Open starts a browser and loads the web page of the node at address.
func Open(ctx context.Context, address string) (*Page, error) {
	program, err := exec.LookPath("chromium")
	if err != nil {
		return nil, ErrMissing
	}
	p := &Page{origin: "http://" + address, shots: os.Getenv("LSNODE_SCREENSHOTS")}
	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(program), chromedp.NoSandbox,
		chromedp.WindowSize(1280, 1000))
	ctx, end := chromedp.NewExecAllocator(ctx, options...)
	p.cancels = append(p.cancels, end)
	p.ctx, end = chromedp.NewContext(ctx)
	p.cancels = append(p.cancels, end)
	err = chromedp.Listen(p.ctx, p.watch)
	if err == nil {
		err = p.Do(call(network.Enable, network.EnableParams{}), call(log.Enable, cdp.Empty{}),
			call(runtime.Enable, cdp.Empty{}),
			chromedp.Navigate(p.origin+"/"))
	}
	if err != nil {
		p.Close()
		return nil, fmt.Errorf("open %s: %w", p.origin, err)
	}
	return p, nil
}

// call wraps a DevTools protocol command in a chromedp action.
func call[P, R any](command cdp.Command[P, R], params P) chromedp.Action[chromedp.Void] {
	return chromedp.Func(func(ctx context.Context, t *chromedp.Target) error {
		_, err := cdp.Call(ctx, t, command, params)
		return err
	})
}

// Close shuts down the browser.
func (p *Page) Close() {
	for i := len(p.cancels) - 1; i >= 0; i-- {
		p.cancels[i]()
	}
}

// watch records requests to other origins, script errors and security policy violations.
func (p *Page) watch(event any) {
	what := ""
	switch e := event.(type) {
	case *network.EventRequestWillBeSent:
		if !strings.HasPrefix(e.Request.URL, p.origin+"/") {
			what = "request to " + e.Request.URL
		}
	case *runtime.EventExceptionThrown:
		what = "exception: " + e.ExceptionDetails.Text
	case *log.EventEntryAdded:
		// Record only security and script errors. Other log sources include expected failures, such as a 401 for a
		// wrong token.
		if e.Entry.Source == log.EntrySourceSecurity || e.Entry.Source == log.EntrySourceJavascript {
			what = "error: " + e.Entry.Text
		}
	}
	if what != "" {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.problems = append(p.problems, what)
	}
}

// Problems returns the external requests, script errors and policy violations seen so far.
func (p *Page) Problems() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.problems
}

// Do runs the chromedp actions in this tab.
func (p *Page) Do(actions ...chromedp.Action[chromedp.Void]) error {
	return chromedp.Do(p.ctx, actions...)
}

// Press sends the given keystrokes in order.
func (p *Page) Press(keys string) error { return p.Do(chromedp.KeyEvent(keys)) }

// Text returns the rendered text of the element with the given ID.
func (p *Page) Text(id string) (string, error) {
	return Eval[string](p, fmt.Sprintf("document.getElementById(%q).innerText", id))
}

// Eval evaluates an expression in the page.
func Eval[T any](p *Page, expression string) (T, error) {
	v, err := chromedp.Run(p.ctx, chromedp.Evaluate[T](expression))
	if err != nil {
		return v, fmt.Errorf("evaluate %.60s: %w", expression, err)
	}
	return v, nil
}

// WaitText polls the text of the element with the given ID until the ok callback accepts it, and returns the
// text. It returns an error if ctx is done first.
func (p *Page) WaitText(ctx context.Context, id, what string, ok func(string) bool) (string, error) {
	for {
		text, err := p.Text(id)
		if err == nil && ok(text) {
			return text, nil
		}
		select {
		case <-ctx.Done():
			return text, fmt.Errorf("wait for %s in %s: %w; last: %q, %v", what, id, ctx.Err(), text, err)
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// Theme emulates the color scheme "light" or "dark".
func (p *Page) Theme(name string) error {
	return p.Do(call(emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{
		Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: name}},
	}))
}

// Size sets the viewport size in pixels.
func (p *Page) Size(width, height int64) error { return p.Do(chromedp.EmulateViewport(width, height)) }

// Shot saves a full-page screenshot if LSNODE_SCREENSHOTS is set.
func (p *Page) Shot(name string) error {
	if p.shots == "" {
		return nil
	}
	picture, err := chromedp.Run(p.ctx, chromedp.FullScreenshot(100))
	if err != nil {
		return fmt.Errorf("make picture %s: %w", name, err)
	}
	return os.WriteFile(filepath.Join(p.shots, name+".png"), picture, 0o644)
}

// Picture resizes the viewport and saves a screenshot of it to path, as a WebP image.
func (p *Page) Picture(path string, width, height int64) error {
	if err := p.Size(width, height); err != nil {
		return err
	}
	quality := int64(60)
	got, err := chromedp.Run(p.ctx, func(ctx context.Context, t *chromedp.Target) (page.CaptureScreenshotResult, error) {
		return cdp.Call(ctx, t, page.CaptureScreenshot,
			page.CaptureScreenshotParams{Format: page.CaptureScreenshotFormatWebp, Quality: &quality})
	})
	if err != nil {
		return fmt.Errorf("make picture %s: %w", path, err)
	}
	return os.WriteFile(path, got.Data, 0o644)
}
