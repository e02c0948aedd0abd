package container_test

import (
	"testing"

	"github.com/ciaocloud/ciao/internal/require"
)

func TestStatusReportsImageVolumes(t *testing.T) {
	require.Docker(t)
	n := newNode(t, "")
	image := n.image(t, declaring("/srv/db"), 2)
	check := func(c *changing, when string, want bool) {
		t.Helper()
		status, err := n.driver.Status(t.Context(), c.instance.ID)
		require.NoError(t, err)
		if status.ImageVolumes != want || status.Covered != (when == "covered") {
			t.Errorf("%s: ImageVolumes is %t, Covered is %t", when, status.ImageVolumes, status.Covered)
		}
	}

	c := n.changing(t, n.image(t, declaring(), 2)).with()
	check(c, "without a VOLUME", false)
	c.delete()
	c = n.changing(t, image).with()
	check(c, "mounted", true)
	check(c.with(emptyVolume(t, "/srv/db")), "covered", true)
	c.delete()
	c = n.changing(t, image)
	check(c.with(emptyVolume(t, "/srv/db")), "replaced from the first start", false)
	check(c.with(), "after the detach", true)
	for _, step := range []struct {
		script string
		empty  bool
	}{{"rm -rf /srv/db/*", true}, {"touch /srv/db/.hidden", false}} {
		c.start().want(step.script, "")
		require.NoError(t, n.driver.Stop(t.Context(), c.instance.ID, 0))
		if status, err := n.driver.Status(t.Context(), c.instance.ID); err != nil || status.Empty != step.empty {
			t.Errorf("after %s: %+v, %v", step.script, status, err)
		}
	}
	c.delete()
}
