package web_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/web/webtest"
	"github.com/ciaocloud/ciao/internal/require"
)

// withData runs the VM box, and the container db with a lasting and an ephemeral volume.
func withData(t *testing.T) (*webtest.Cluster, *webtest.User, api.Instance) {
	t.Helper()
	c, u := withBox(t, cluster.KindVM)
	_, err := u.Client.CreateVolume(t.Context(), api.CreateVolume{Name: "data", SizeMiB: 64})
	require.NoError(t, err)
	workload := api.CreateWorkload{Name: "db", Volumes: []api.VolumeSpec{{SizeMiB: 16, Target: "/scratch", Ephemeral: true}}}
	return c, u, runContainer(t, u, workload, cluster.Active, api.InstanceVolume{Volume: "data", Target: "/srv"})
}

func runContainer(t *testing.T, u *webtest.User, w api.CreateWorkload, until cluster.State, volumes ...api.InstanceVolume) api.Instance {
	t.Helper()
	w.Kind, w.Image = cluster.KindContainer, "busybox"
	_, err := u.Client.CreateWorkload(t.Context(), w)
	require.NoError(t, err)
	created, err := u.Client.CreateInstances(t.Context(), api.CreateInstances{Workload: w.Name, Name: w.Name, Volumes: volumes})
	require.NoError(t, err)
	created, err = u.Client.Wait(t.Context(), created, func(i api.Instance, _ bool) (bool, error) { return i.State == until, nil }, nil)
	require.NoError(t, err)
	return created[0]
}

// expectIn checks the element with an id, up to the next end of a div.
func expectIn(t *testing.T, p webtest.Page, id, without string, fragments ...string) {
	t.Helper()
	_, part, _ := strings.Cut(p.HTML, `id="`+id+`"`)
	part, _, _ = strings.Cut(part, "</div>")
	for _, fragment := range fragments {
		if !strings.Contains(part, fragment) || strings.Contains(part, without) {
			t.Errorf("#%s must have %q and not %q: %s", id, fragment, without, part)
		}
	}
}

func TestDeletionNamesTheData(t *testing.T) {
	t.Parallel()
	c, u, db := withData(t)
	const instances = "/t/blue/instances"
	question := u.Post(instances, "do", "delete", "all", "yes").Expect(t, http.StatusOK, "In tenant blue.")
	expectIn(t, question, "lost", "box", "db: the ephemeral volume at /scratch")
	expectIn(t, question, "undeletable", "db", "box: its root disk, which is on no volume, for up to 24 h")
	expectIn(t, question, "kept", "/scratch", "db: the volume <code>data</code> at /srv")
	expectIn(t, c.AsOperator().Post("/instances", "do", "delete", "id", db.ID), "kept", "box", "blue/db: the volume <code>data</code>")
	u.Get(instances+"/box").Expect(t, http.StatusOK, "destroys its root disk")

	volume, err := u.Client.Volume(t.Context(), "data")
	require.NoError(t, err)
	refused := u.Post("/t/blue/volumes/"+volume.ID+"/detach").Expect(t, http.StatusConflict)
	expectIn(t, refused, "problem", volume.ID, "volume &#34;data&#34;: instance db is active; stop it first")

	u.Post(instances, "do", "delete", "id", db.ID, "confirmed", "yes").Expect(t, http.StatusOK)
	c.Until("db is gone", func() bool { return !instanceExists(t, u.Client, db.ID) })
	u.Post(instances, "do", "delete", "id", db.ID, "confirmed", "yes").Expect(t, http.StatusOK, "had already been deleted")
	u.Post(instances, "do", "stop", "id", db.ID).Expect(t, http.StatusNotFound, "that instance was not found")

	for _, form := range []string{"/t/blue/create?workload=db", "/t/blue/create/container"} {
		expectIn(t, u.Get(form).Expect(t, http.StatusOK, `id="more" open`), "detached", "box", ">data:/srv<", "starts empty")
	}
	if page := u.Get("/t/blue/create?workload=box"); strings.Contains(page.HTML, `id="detached"`) {
		t.Error("a VM is offered a file system")
	}
	runContainer(t, u, api.CreateWorkload{Name: "next"}, cluster.Active)
	u.Get(instances+"/next").Expect(t, http.StatusOK, `href="/t/blue/volumes/data/attach?instance=next"`)

	u.Post(instances, hiddenFields(question)...).Expect(t, http.StatusOK, "box is being deleted. 1 other had already been deleted.")
}

func instanceExists(t *testing.T, c *client.Client, id string) bool {
	_, err := c.Instance(t.Context(), id)
	return err == nil
}

func TestEvacuationSaysWhatIsLost(t *testing.T) {
	t.Parallel()
	c, u, _ := withData(t)
	job := runContainer(t, u, api.CreateWorkload{Name: "job", Command: []string{"exit", "3"}}, cluster.Exited)
	c.AddNode()
	operator := c.AsOperator()
	operator.Post("/nodes/"+job.Node, "do", "evacuate").Expect(t, http.StatusOK, "Their logs")
	operator.Post("/nodes/"+job.Node, "do", "evacuate", "confirmed", "yes").Expect(t, http.StatusOK, "which is stored on this node")
	question := operator.Post("/nodes/"+job.Node, "do", "discard")
	expectIn(t, question, "lost", "blue/db", "blue/box")
	expectIn(t, question, "kept", "blue/box", "blue/db")

	_, err := u.Client.Wait(t.Context(), []api.Instance{job}, func(i api.Instance, _ bool) (bool, error) { return i.Node == "", nil }, nil)
	require.NoError(t, err)
	u.Get("/t/blue/instances/job/log").Expect(t, http.StatusOK, "The log is gone")

	box, err := u.Client.Instance(t.Context(), "box")
	require.NoError(t, err)
	operator.Post("/nodes/"+job.Node, "do", "discard", "confirmed", "yes").Expect(t, http.StatusOK)
	_, err = u.Client.Wait(t.Context(), []api.Instance{box}, func(i api.Instance, _ bool) (bool, error) {
		return i.Node != job.Node && i.State == cluster.Active, nil
	}, nil)
	require.NoError(t, err)
	u.Get("/t/blue/instances/box").Expect(t, http.StatusOK, "Its local data was discarded")
}
