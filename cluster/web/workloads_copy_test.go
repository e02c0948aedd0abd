package web_test

import (
	"archive/tar"
	"bytes"
	"html"
	"net/http"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/web/webtest"
	"github.com/ciaocloud/ciao/internal/require"
)

var yamlField = regexp.MustCompile(`(?s)<textarea name="yaml"[^>]*>\n(.*)</textarea>`)

// The copy passes through api.CreateWorkload, which would silently drop a key that it lacks.
func TestCopyHasEveryKey(t *testing.T) {
	for _, field := range reflect.VisibleFields(reflect.TypeFor[api.Workload]()) {
		key, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		twin, _ := reflect.TypeFor[api.CreateWorkload]().FieldByName(field.Name)
		twinKey, _, _ := strings.Cut(twin.Tag.Get("json"), ",")
		if !slices.Contains([]string{"id", "tenant", "project", "created", "redacted"}, key) && (twin.Type != field.Type || twinKey != key) {
			t.Errorf("a copy loses %s", field.Name)
		}
	}
}

func TestEditACopy(t *testing.T) {
	t.Parallel()
	c := webtest.New(t)
	blue := c.AsOwner(apiservertest.Blue)
	_, err := blue.Client.CreateImage(t.Context(), api.CreateImage{Name: "disk", Format: "raw", Bytes: 1 << 20})
	require.NoError(t, err)
	_, err = blue.Client.UploadImage(t.Context(), "disk", 0, strings.NewReader(strings.Repeat("\x00", 1<<20)))
	require.NoError(t, err)
	long := strings.Repeat("x", 63)
	for _, test := range []struct {
		api.CreateWorkload
		copy string
	}{
		{api.CreateWorkload{
			Name: "app", Kind: cluster.KindContainer, Image: "app:1", Description: "no", Pull: "never", User: "1000", StopGrace: "0s",
			Entrypoint: []string{""}, Command: []string{"a\r\nb", "</textarea>", " #", "null", ""}, Environment: map[string]string{"A": "1e3", "B": "", "C": "\u202e🦊\n\n"},
			Requirements: api.Requirements{VCPUs: 0.125, MemoryMiB: 48, Pids: 99, Labels: map[string]string{"ssd": "true"}, Spread: "g", Placement: cluster.PlacePack},
			Ports:        []api.PortSpec{{Port: 53, Protocol: "udp", Published: 5353}, {Port: 7000, Last: 7003}},
			Volumes:      []api.VolumeSpec{{SizeMiB: 8, Target: "/data", Ephemeral: true}},
			OnExit:       "restart", NewPrivileges: true, Options: cluster.Options{Init: true, StopSignal: "SIGINT", IPv4Only: true},
		}, "app-v2"},
		{api.CreateWorkload{Name: "app-v3", Kind: cluster.KindProcess, Command: []string{"/bin/true"}, Directory: "/tmp"}, "app-v4"},
		{api.CreateWorkload{Name: long, Kind: cluster.KindVM, Image: "disk", Firmware: "uefi", Requirements: api.Requirements{MemoryMiB: 256}, CloudInit: "#cloud-config\nruncmd: [ls]"}, long[:60] + "-v2"},
	} {
		original, err := blue.Client.CreateWorkload(t.Context(), test.CreateWorkload)
		require.NoError(t, err)
		form := "/t/blue/new/workload?from=" + original.ID
		blue.Get("/t/blue/workloads/"+original.Name).Expect(t, http.StatusOK, form)
		file := html.UnescapeString(yamlField.FindStringSubmatch(blue.Get(form).Expect(t, http.StatusOK).HTML)[1])
		blue.Post("/t/blue/new/workload", "yaml", file).Expect(t, http.StatusOK)
		made, err := blue.Client.Workload(t.Context(), test.copy)
		require.NoError(t, err)
		made.ID, made.Name, made.Created = original.ID, original.Name, original.Created
		if !reflect.DeepEqual(made, original) {
			t.Errorf("%s\ngives %+v\nwant  %+v", file, made, original)
		}
	}
	c.Serve(c.As(cluster.RoleViewer, apiservertest.Blue)).Get("/t/blue/new/workload?from=app").Expect(t, http.StatusForbidden)
}

func TestRunAnUploadedImage(t *testing.T) {
	t.Parallel()
	_, blue := withBox(t, cluster.KindVM)
	if strings.Contains(blue.Get("/t/blue/images/box").Expect(t, http.StatusOK).HTML, "create/container?") {
		t.Error("a disk is offered as a container")
	}
	var archive bytes.Buffer
	writer := tar.NewWriter(&archive)
	require.NoError(t, writer.AddFS(fstest.MapFS{"app": {Data: []byte("program")}}))
	require.NoError(t, writer.Close())
	_, err := blue.Client.CreateImage(t.Context(), api.CreateImage{Name: "app", Bytes: int64(archive.Len())})
	require.NoError(t, err)
	_, err = blue.Client.UploadImage(t.Context(), "app", 0, bytes.NewReader(archive.Bytes()))
	require.NoError(t, err)
	blue.Get("/t/blue/images/app").Expect(t, http.StatusOK, `href="/t/blue/create/container?image=app">Run<`)
}
