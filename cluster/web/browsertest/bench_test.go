//go:build browser

package browsertest

import (
	"testing"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/chromedp"

	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/web/webtest"
)

// BenchmarkWebFirstView opens the overview with an empty cache, in a tab whose process is running.
// It reports the time until the page is both painted and loaded, and the bytes of the page and its
// assets with their headers.
func BenchmarkWebFirstView(b *testing.B) {
	owner, tab := webtest.New(b).Fill().AsOwner(apiservertest.Blue), NewTab(b)
	var sum [3]float64
	for b.Loop() {
		run(tab, chromedp.Navigate("about:blank"))
		call(tab, network.ClearBrowserCache, cdp.Empty{})
		tab.Open(owner.URL)
		tab.Wait("performance.getEntriesByName('first-contentful-paint').length")
		for i, value := range Eval[[3]float64](tab, `(all => [
			Math.max(all[0].loadEventEnd, performance.getEntriesByName('first-contentful-paint')[0].startTime),
			all.reduce((sum, e) => sum + e.transferSize, 0),
			all.reduce((sum, e) => sum + (e.name.includes('.js') ? e.encodedBodySize : 0), 0),
		])([...performance.getEntriesByType('navigation'), ...performance.getEntriesByType('resource')])`) {
			sum[i] += value
		}
	}
	for i, unit := range []string{"ms", "bytes", "script-bytes"} {
		b.ReportMetric(sum[i]/float64(b.N), unit)
	}
}
