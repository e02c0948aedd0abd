package container_test

import (
	"testing"

	"github.com/ciaocloud/ciao/internal/require"
)

func TestStatusReportsImageVolumes(t *testing.T) {
	require.Slow(t)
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

func TestNewRootKeepsImageVolumes(t *testing.T) {
	require.Slow(t)
	require.Docker(t)
	n := newNode(t, "")
	c := n.changing(t, n.image(t, declaring("/srv/db"), 2)).with()
	const show = "cat /srv/db/row; cat /scratch 2>/dev/null || echo fresh; echo $MODE"
	c.want("echo one >/srv/db/row; echo old >/scratch", "")

	c.instance.Root, c.instance.Spec.Environment = 1, map[string]string{"MODE": "new"}
	c.with().want(show, "one fresh new")
	c.want("echo two >/srv/db/row; echo kept >/scratch", "")
	c.with().want(show, "two kept new")
	c.with(emptyVolume(t, "/other")).want(show, "two kept new") // from its kept image

	c.instance.Root, c.instance.Spec.Environment = 2, nil
	c.instance.Spec.Image = n.image(t, declaring("/srv/db", "/srv/more"), 2)
	c.with().want(show, "two fresh")

	c.instance.Root = 3
	named := emptyVolume(t, "/srv/db")
	c.with(named).want(show, "two fresh")
	wantFile(t, named, "row", "two\n")

	c.instance.Root, c.instance.Spec.Image = 4, n.image(t, declaring("/srv/db"), 2)
	c.with(named, emptyVolume(t, "/srv/more"))
	if status, err := n.driver.Status(t.Context(), c.instance.ID); err != nil || !status.Covered {
		t.Errorf("a new root does not report the covered VOLUME data: %+v, %v", status, err)
	}
	c.delete()
}
