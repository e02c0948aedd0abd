package source

import (
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/deploy/project"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestSwitchBetweenVolumeAndGrant(t *testing.T) {
	f := newFixture(t)
	s, plain, forced := uploaded("compose.yaml", quick+"    volumes: ['/mnt/media:/media']\n"), Options{Replace: true}, Options{Replace: true, Force: true}
	const command = "`ciao create grant media --tenant blue --node NODE --directory /mnt/media --writable`"
	if review := f.deploy(s, plain); len(review.Warnings) != 1 || !strings.Contains(review.Warnings[0], command) {
		t.Errorf("the warnings are %q", review.Warnings)
	}
	volume, err := f.c.Volume(t.Context(), "shop-mount-mnt-media")
	require.NoError(t, err)
	operator := f.api.Client(f.api.Operator()).ForTenant(apiservertest.Blue)
	media := cluster.HostResource{Directory: "/mnt/media", Writable: true}
	_, err = operator.CreateGrant(t.Context(), api.CreateGrant{Name: "media", Nodes: []string{volume.Node}, HostResource: media})
	require.NoError(t, err)
	needsForce := func(cause string) {
		t.Helper()
		if got := f.check(s, plain).Refusals; len(got) != 1 || got[0].Override != ByForce || !strings.Contains(got[0].Text, cause) {
			t.Fatalf("got %+v, want %q", got, cause)
		}
	}
	needsForce("granted directory /mnt/media in place of volume " + volume.Name)
	f.down(project.DownOptions{})
	needsForce("granted directory /mnt/media in place of volume " + volume.Name)
	f.deploy(s, forced)
	f.deploy(s, plain, "")

	f.down(project.DownOptions{Volumes: true})
	require.NoError(t, operator.DeleteGrant(t.Context(), "media"))
	needsForce("older data in volume " + volume.Name)
	f.deploy(s, forced)
	f.deploy(s, plain, "")
	if now, err := f.c.Volume(t.Context(), volume.ID); err != nil || now.Instance == "" {
		t.Errorf("the volume is %+v: %v", now, err)
	}
}

func TestGrantReplacesACopyOnlyByForce(t *testing.T) {
	f := newFixture(t)
	text := "services:\n" + idle("web", "volumes: ['/mnt/app/a.conf:/a.conf', '/mnt/app/site:/site:ro']")
	s := uploaded("compose.yaml", text, "/mnt/app/a.conf", "a", "/mnt/app/site/index", "b")
	f.deploy(s, Options{})
	request := api.CreateGrant{Name: "app", Nodes: []string{"simulated"}, HostResource: cluster.HostResource{Directory: "/mnt/app", Writable: true}}
	_, err := f.api.Client(f.api.Operator()).ForTenant(apiservertest.Blue).CreateGrant(t.Context(), request)
	require.NoError(t, err)
	if got := f.check(s, Options{Replace: true}).Refusals; len(got) != 2 || got[0].Override != ByForce || got[1].Override != ByForce {
		t.Errorf("got %+v", got)
	}
}
