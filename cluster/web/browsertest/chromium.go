//go:build browser

package browsertest

import (
	"context"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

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
		require.Lack(t, "browser", "Chromium is not installed (`make test-browser` installs it)")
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
