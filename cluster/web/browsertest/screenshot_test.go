//go:build browser

package browsertest

import (
	"flag"
	"os"
	"testing"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/web/webtest"
	"github.com/ciaocloud/ciao/internal/require"
)

var readme = flag.String("readme", "", "write the README's screenshot to this `file`")

func TestScreenshotForTheREADME(t *testing.T) {
	if *readme == "" {
		require.NotApplicable(t, "`make screenshot` runs this")
	}
	c := webtest.New(t).Fill()
	ann := c.Serve(c.Anonymous().WithToken(c.Session("ann", cluster.RoleOwner, apiservertest.Blue)))
	tab := NewTab(t)
	call(tab, emulation.SetDeviceMetricsOverride, emulation.SetDeviceMetricsOverrideParams{Width: 1360, Height: 720, DeviceScaleFactor: 1.25})
	tab.Open(ann.URL + "/t/blue/instances")
	tab.Exec("document.querySelector('.version').remove()") // that of the test
	require.NoError(t, os.WriteFile(*readme, run(tab, chromedp.CaptureScreenshot()), 0o644))
}
