package container_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/image"
	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster/node/driver"
	ours "github.com/ciaocloud/ciao/cluster/node/driver/container"
	"github.com/ciaocloud/ciao/cluster/node/storage"
	"github.com/ciaocloud/ciao/cluster/node/storage/xattr/xattrtest"
	"github.com/ciaocloud/ciao/internal/require"
)

// emptyVolume is one that a storage driver has just made.
func emptyVolume(t *testing.T, target string) driver.Volume {
	t.Helper()
	directory := filepath.Join(t.TempDir(), "files")
	if err := os.Mkdir(directory, 0o755); err != nil {
		t.Fatal(err)
	}
	return driver.Volume{ID: uuid.NewString(), Name: "data", Target: target, Place: storage.Place{Directory: directory}}
}

// commit makes an image of what an instance has left.
func (n *node) commit(t *testing.T, instance driver.Instance, reference string, changes ...string) {
	t.Helper()
	options := container.CommitOptions{Reference: reference, Changes: append(changes, "LABEL "+ours.LabelInstance+`=""`)}
	if _, err := n.engine.ContainerCommit(t.Context(), ours.Name(n.config.Node, instance.ID), options); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if _, err := n.engine.ImageRemove(context.Background(), reference, image.RemoveOptions{Force: true}); err != nil {
			t.Error(err)
		}
	})
}

// An empty volume begins with what the image has at its target, and the image's user may write to
// it, whoever that is and whatever the image has there.
func TestVolumeFromImage(t *testing.T) {
	require.Slow(t)
	require.Docker(t)
	n := newNode(t, "")
	const files = `mkdir -p /data/sub /closed; echo kept >/data/sub/a; ln /data/sub/a /data/b; ln -s sub/a /data/c; chmod 700 /data/sub
		ln -s data /link; touch /file; echo web:x:472:10::/:/bin/sh >>/etc/passwd; chown -R 472:10 /data`
	const look = `cd "$0" && stat -c %u:%g:%a . && for f in *; do [ ! -f $f ] || echo $f $(cat $f) $(stat -c %h $f); done; touch new`
	const filled = "472:10:755\nb kept 2\nc kept 1"
	made := n.instance(t, files)
	if said := n.printed(t, made); said != "" {
		t.Fatal(said)
	}
	for name, test := range map[string]struct {
		user, target, want string
	}{
		"a name":                {"web", "/data", filled},
		"through a link":        {"web", "/link", filled},
		"a directory of root":   {"472:10", "/closed", "472:10:755"},
		"nothing in the image":  {"web", "/elsewhere/deep", "472:10:755"},
		"root, nothing there":   {"", "/elsewhere", "0:0:755"},
		"declared by the image": {"web", "/data", filled},
	} {
		t.Run(name, func(t *testing.T) {
			reference := "ciao-test/fill:" + random(4)
			changes := []string{`ENTRYPOINT ["sh", "-c"]`, "USER " + test.user}
			if test.user == "" {
				changes = changes[:1]
			}
			if name == "declared by the image" {
				changes = append(changes, "VOLUME /data")
			}
			n.commit(t, made, reference, changes...)
			instance := n.instance(t, "")
			instance.Spec.Image, instance.Spec.Command = reference, []string{look, test.target}
			volume := emptyVolume(t, test.target)
			instance.Volumes = []driver.Volume{volume}
			if got := n.printed(t, instance); got != test.want {
				t.Errorf("it printed %q, want %q", got, test.want)
			}
			if _, err := os.Stat(filepath.Join(volume.Place.Directory, "new")); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestVolumeKeepsTheAttributesOfWhatItCovers(t *testing.T) {
	require.Slow(t)
	require.Docker(t)
	n := newNode(t, "")
	c := n.changing(t, n.image(t, declaring("/srv/db"), 2)).with()
	c.want("touch /srv/program /srv/db/plain; mkfifo /srv/db/pipe; ln -s /missing /srv/db/link", "")
	srv := fmt.Sprintf("/proc/%d/root/srv", c.inspect().State.Pid)
	xattrtest.Give(t, srv+"/program", xattrtest.Capability)
	xattrtest.Give(t, srv+"/db", xattrtest.Default)
	xattrtest.Give(t, srv+"/db/seed", xattrtest.User, xattrtest.Access, xattrtest.Capability)

	at, above := emptyVolume(t, "/srv/db"), emptyVolume(t, "/link")
	c.with(at).with(above)
	xattrtest.Want(t, above.Place.Directory+"/program", xattrtest.Capability)
	for _, db := range []string{at.Place.Directory, above.Place.Directory + "/db"} {
		xattrtest.Want(t, db, xattrtest.Default)
		xattrtest.Want(t, db+"/seed", xattrtest.User, xattrtest.Access, xattrtest.Capability)
		xattrtest.Want(t, db+"/plain")
	}
}
