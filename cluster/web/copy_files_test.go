package web_test

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/web/webtest"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestBrowseAndDownloadFiles(t *testing.T) {
	t.Parallel()
	d := newDatabase(t)
	volume := filepath.Dir(d.file("data"))
	require.NoError(t, os.Mkdir(filepath.Join(volume, `z"><x-injected>`+webtest.Controls), 0o755))
	take := func(name string) api.Snapshot {
		begun := made(d.Client.CreateSnapshot(t.Context(), api.CreateSnapshot{Name: name, Instance: "db"}))(t)
		return made(d.Client.AwaitSnapshot(t.Context(), begun, nil))(t)
	}
	take("monday")
	const files = "/t/blue/snapshots/monday/files"
	listing := d.follow(d.Get("/t/blue/snapshots/monday"), "Browse files").Expect(t, http.StatusOK, "6 B", "x-injected")
	for _, to := range listing.Links() {
		if strings.HasPrefix(to.Path, files) && !strings.HasSuffix(to.Path, "/download") {
			checkPage(t, "owner", d.Get(to.RequestURI()))
		}
	}
	checkPage(t, "owner", listing)
	for source, name := range map[string]string{"/srv/day": "day", "/srv": "srv.tar", "/": "monday.tar"} {
		response := made(http.Get(d.URL + files + "/download?path=" + source))(t)
		body := string(made(io.ReadAll(response.Body))(t))
		response.Body.Close()
		if got := response.Header.Get("Content-Disposition"); got != "attachment; filename="+name || body != "monday" && (name == "day" || !strings.Contains(body, "srv/day")) {
			t.Errorf("%s is %q, with %.100q", source, got, body)
		}
	}
	d.Get(files+"/download?path=/srv/night").Expect(t, http.StatusNotFound, "is not in this copy")
	viewer := d.c.Serve(d.c.As(cluster.RoleViewer, apiservertest.Blue))
	viewer.Get(files).Expect(t, http.StatusForbidden)
	viewer.Get(files+"/download?path=/srv/day").Expect(t, http.StatusForbidden)

	// The file is larger than all buffers on its way, so the snapshot vanishes in mid-transfer.
	require.NoError(t, os.Truncate(d.file("data"), 60<<20))
	kept := filepath.Join(volume, "../../.snapshots", take("large").ID)
	plain := &http.Client{Transport: &http.Transport{DisableCompression: true}}
	response := made(plain.Get(d.URL + "/t/blue/snapshots/large/files/download?path=/srv"))(t)
	defer response.Body.Close()
	require.NoError(t, os.Rename(kept, kept+".away"))
	if n, err := io.Copy(io.Discard, response.Body); err == nil {
		t.Errorf("a broken download succeeds with %d bytes", n)
	}
}
