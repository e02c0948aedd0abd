//go:build browser

package browsertest

import (
	"context"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/ciaocloud/ciao/internal/packages"
	"github.com/ciaocloud/ciao/internal/require"
)

// patience bounds every wait. It is generous because the machine may be busy.
const patience = 90 * time.Second

// chromium is the one browser that all tests share.
var chromium struct {
	once sync.Once
	ctx  context.Context
	stop context.CancelFunc
	err  error
}

// Main runs the tests and then stops Chromium. Call it from TestMain.
func Main(m *testing.M) {
	m.Run()
	if chromium.stop != nil {
		chromium.stop()
	}
}

// browser returns the context of Chromium, which it starts on first use.
func browser(t testing.TB) context.Context {
	t.Helper()
	program := packages.Chromium()
	if program == "" {
		require.Lack(t, "browser", "Chromium is not installed (`singlevm install --browser` installs it)")
	}
	chromium.once.Do(func() {
		options := append(chromedp.DefaultExecAllocatorOptions[:],
			chromedp.ExecPath(program),
			chromedp.StartTimeout(patience),
			chromedp.DisableGPU,
			chromedp.IgnoreCertErrors, // test servers have their own CA
			chromedp.Flag("no-sandbox", os.Geteuid() == 0),
			chromedp.Flag("disable-quic", true),
			chromedp.Flag("disable-component-update", true),
			chromedp.Flag("disable-smooth-scrolling", true),
			chromedp.Flag("disable-software-rasterizer", true),
			chromedp.Flag("allow-pre-commit-input", true), // or input before a page's first frame is dropped
			// These cost time, and no test needs them.
			chromedp.Flag("disable-features", "PaintHolding,Translate,BackForwardCache,RenderDocument,SpareRendererForSitePerProcess,"+
				"OptimizationHints,MediaRouter,AutofillServerCommunication,WebUIOmniboxPopup,WebUIOmniboxAimPopup,InitialWebUI"),
			// Whatever a page asks for, nothing leaves loopback.
			chromedp.Flag("no-proxy-server", true),
			chromedp.Flag("host-resolver-rules", "MAP * ~NOTFOUND, EXCLUDE localhost, EXCLUDE 127.0.0.1"),
		)
		allocator, stop := chromedp.NewExecAllocator(context.Background(), options...)
		ctx, cancel := chromedp.NewContext(allocator, chromedp.WithErrorf(func(string, ...any) {}))
		chromium.ctx, chromium.stop = ctx, func() { cancel(); stop() }
		chromium.err = chromedp.Do(ctx)
	})
	if chromium.err != nil {
		t.Fatalf("start %s: %v", program, chromium.err)
	}
	return chromium.ctx
}

// chromiumTab is the driver for Chromium, which speaks the Chrome DevTools Protocol.
type chromiumTab struct{ tab *Tab }

func (c chromiumTab) another() *Tab {
	return newTab(c.tab.t, c.tab.ctx, chromedp.WithNewWindow(true))
}

func (c chromiumTab) close()                  { require.NoError(c.tab.t, chromedp.Cancel(c.tab.ctx)) }
func (c chromiumTab) navigate(address string) { run(c.tab, chromedp.Navigate(address)) }
func (c chromiumTab) reload()                 { run(c.tab, chromedp.Reload()) }
func (c chromiumTab) click(x, y float64)      { run(c.tab, chromedp.MouseClickXY(x, y)) }
func (c chromiumTab) screenshot() []byte      { return run(c.tab, chromedp.FullScreenshot(100)) }

func (c chromiumTab) loaded() bool {
	c.tab.mu.Lock()
	defer c.tab.mu.Unlock()
	return !c.tab.loading
}

func (c chromiumTab) evaluate(script string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(c.tab.ctx, patience)
	defer cancel()
	return chromedp.Run(ctx, chromedp.Evaluate[[]byte](script, chromedp.EvalAwaitPromise))
}

// press sends the character with the key-down event, as a keyboard does. chromedp.KeyEvent sends it
// separately, so it is typed even if the page has prevented that.
func (c chromiumTab) press(key rune) {
	events := kb.Encode(key)
	if len(events) == 3 {
		events[0].Text, events[0].UnmodifiedText = events[1].Text, events[1].UnmodifiedText
	}
	call(c.tab, input.DispatchKeyEvent, *events[0])
	call(c.tab, input.DispatchKeyEvent, *events[len(events)-1])
}

func (c chromiumTab) paste(text string) {
	call(c.tab, input.InsertText, input.InsertTextParams{Text: text})
}

func (c chromiumTab) choose(selector string, files []string) {
	run(c.tab, chromedp.SetUploadFiles(chromedp.CSS(selector), files))
}

func (c chromiumTab) view(view View) {
	call(c.tab, emulation.SetDeviceMetricsOverride, emulation.SetDeviceMetricsOverrideParams{
		Width: view.Width, Height: view.Height, DeviceScaleFactor: 1, ScrollbarType: "overlay",
	})
	call(c.tab, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{
		{Name: "prefers-color-scheme", Value: view.Scheme},
		{Name: "prefers-reduced-motion", Value: "reduce"},
	}})
}
