package web_test

import (
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/require"
)

const logTab = "/t/blue/instances/box/log"

func TestLogIsFollowedThroughARestart(t *testing.T) {
	t.Parallel()
	c, u := withBox(t, cluster.KindContainer)
	u.Get(logTab).Expect(t, 200, "<div>started</div>")
	await := awaiter(t, u, logTab)
	await(`"fresh":true`)
	stopping, err := u.Client.StopInstance(t.Context(), "box")
	require.NoError(t, err)
	await(`"fresh":false`) // the last words of the simulated instance

	var records []api.AuditRecord
	c.Until("the audit record of the stop", func() bool {
		list, err := u.Client.Audit(t.Context(), client.AuditFilter{})
		records = list.Items
		return err == nil && slices.ContainsFunc(records, func(r api.AuditRecord) bool { return r.Operation == "stop-instance" })
	})
	if readings := slices.DeleteFunc(records, func(r api.AuditRecord) bool { return r.Operation != "read-logs" }); len(readings) != 2 {
		t.Errorf("%d readings, want one for the page and one for its stream", len(readings))
	}

	_, err = u.Client.Wait(t.Context(), []api.Instance{stopping}, client.Inactive, nil)
	require.NoError(t, err)
	_, err = u.Client.StartInstance(t.Context(), "box")
	require.NoError(t, err)
	await(`"fresh":true`)
}

func TestLogIsSearchedAndDownloaded(t *testing.T) {
	t.Parallel()
	_, u := withBox(t, cluster.KindContainer)
	u.Get(logTab+"?find=ART").Expect(t, 200, `st<span class="found">art</span>ed`, "1 matching line", "| grep -iF -e ART")
	u.Get(logTab+"?find=%3Cb%3E").Expect(t, 200, "does not contain “&lt;b&gt;”")
	u.Get(logTab+"?find="+strings.Repeat("x", 201)).Expect(t, 422, "shorten it")

	response, err := http.Get(u.URL + logTab + "/download")
	require.NoError(t, err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	require.NoError(t, err)
	if got := response.Header.Get("Content-Disposition"); got != "attachment; filename=box.log" || string(body) != "started\n" {
		t.Errorf("downloaded %q as %q", body, got)
	}
}
