package container_test

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/image"
	"github.com/docker/docker/api/types/mount"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	ours "github.com/ciaocloud/ciao/cluster/node/driver/container"
	"github.com/ciaocloud/ciao/internal/require"
)

// image loads busybox with a configuration and a number of layers. It has the user web (472), who
// owns /srv/db and the file seed in it, and the link /link to /srv.
func (n *node) image(t *testing.T, config container.Config, layers int) (reference string) {
	t.Helper()
	base, err := io.ReadAll(busyboxLayers(t, n))
	require.NoError(t, err)
	const users = "root:x:0:0::/:/bin/sh\nweb:x:472:10::/:/bin/sh\n"
	contents := [][]byte{base, archiveOf(t,
		member{tar.Header{Name: "etc/passwd", Mode: 0o644}, users},
		member{tar.Header{Name: "srv/", Typeflag: tar.TypeDir, Mode: 0o755}, ""},
		member{tar.Header{Name: "srv/db/", Typeflag: tar.TypeDir, Mode: 0o750, Uid: 472, Gid: 10}, ""},
		member{tar.Header{Name: "srv/db/seed", Mode: 0o600, Uid: 472, Gid: 10}, "seed\n"},
		member{tar.Header{Name: "link", Typeflag: tar.TypeSymlink, Linkname: "srv"}, ""},
	)}
	for len(contents) < layers {
		contents = append(contents, archiveOf(t, member{tar.Header{Name: "depth", Mode: 0o644}, fmt.Sprint(len(contents))}))
	}
	var members []member
	var names, digests []string
	for i, content := range contents {
		names, digests = append(names, fmt.Sprint(i, ".tar")), append(digests, fmt.Sprintf("sha256:%x", sha256.Sum256(content)))
		members = append(members, member{tar.Header{Name: names[i], Mode: 0o644}, string(content)})
	}
	reference = "ciao-test/volumes:" + random(4)
	config.Env = append(config.Env, "PATH=/bin", "UNIQUE="+reference)
	for name, value := range map[string]any{
		"config.json":   map[string]any{"os": "linux", "architecture": runtime.GOARCH, "config": config, "rootfs": map[string]any{"type": "layers", "diff_ids": digests}},
		"manifest.json": []any{map[string]any{"Config": "config.json", "RepoTags": []string{reference}, "Layers": names}},
	} {
		text, err := json.Marshal(value)
		require.NoError(t, err)
		members = append(members, member{tar.Header{Name: name, Mode: 0o644}, string(text)})
	}
	answer, err := n.engine.ImageLoad(t.Context(), bytes.NewReader(archiveOf(t, members...)))
	require.NoError(t, err)
	defer answer.Body.Close()
	if said, err := io.ReadAll(answer.Body); err != nil || !bytes.Contains(said, []byte("Loaded")) {
		t.Fatalf("load the image: %s, %v", said, err)
	}
	t.Cleanup(func() { n.engine.ImageRemove(context.Background(), reference, image.RemoveOptions{Force: true}) })
	return reference
}

type member struct {
	header  tar.Header
	content string
}

func archiveOf(t *testing.T, members ...member) []byte {
	t.Helper()
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	for _, m := range members {
		m.header.Size = int64(len(m.content))
		require.NoError(t, w.WriteHeader(&m.header))
		_, err := io.WriteString(w, m.content)
		require.NoError(t, err)
	}
	require.NoError(t, w.Close())
	return archive.Bytes()
}

func declaring(paths ...string) container.Config {
	config := container.Config{Volumes: map[string]struct{}{}}
	for _, path := range paths {
		config.Volumes[path] = struct{}{}
	}
	return config
}

// changing is an instance that is started with other volumes each time.
type changing struct {
	*node
	t        *testing.T
	instance driver.Instance
	volumes  map[string]bool // the engine's volumes that its containers had
}

func (n *node) changing(t *testing.T, image string) *changing {
	c := &changing{node: n, t: t, instance: n.instance(t, untilStopped), volumes: map[string]bool{}}
	c.instance.Spec.Image, c.instance.Generation = image, 0
	return c
}

// with stops the instance and starts its next generation.
func (c *changing) with(volumes ...driver.Volume) *changing {
	c.t.Helper()
	require.NoError(c.t, c.driver.Stop(c.t.Context(), c.instance.ID, 0))
	c.instance.Generation++
	c.instance.Volumes = volumes
	return c.start()
}

func (c *changing) start() *changing {
	c.t.Helper()
	c.port(c.t, c.instance)
	require.NoError(c.t, c.driver.Create(c.t.Context(), c.instance, nil))
	require.NoError(c.t, c.driver.Start(c.t.Context(), c.instance.ID))
	for _, m := range c.inspect().Mounts {
		if m.Type == mount.TypeVolume {
			c.volumes[m.Name] = true
		}
	}
	return c
}

func (c *changing) inspect() container.InspectResponse {
	c.t.Helper()
	found, err := c.engine.ContainerInspect(c.t.Context(), ours.Name(c.config.Node, c.instance.ID))
	require.NoError(c.t, err)
	return found
}

func (c *changing) exec(command ...string) (printed string, code int) {
	c.t.Helper()
	var out bytes.Buffer
	code, err := c.driver.Exec(c.t.Context(), c.instance.ID, driver.Execution{Command: command, Stdout: &out, Stderr: &out})
	require.NoError(c.t, err)
	return strings.Join(strings.Fields(out.String()), " "), code
}

// want runs a script in the instance and compares the words that it prints.
func (c *changing) want(script, want string) {
	c.t.Helper()
	if got, code := c.exec("sh", "-ec", script); got != want || code != 0 {
		c.t.Fatalf("generation %d: %s: printed %q with code %d, want %q", c.instance.Generation, script, got, code, want)
	}
}

// delete deletes the instance and checks that the engine has nothing left of it.
func (c *changing) delete() {
	c.t.Helper()
	require.NoError(c.t, c.driver.Delete(c.t.Context(), c.instance.ID))
	c.wantGone()
}

func (c *changing) wantGone() {
	c.t.Helper()
	for name := range c.volumes {
		if _, err := c.engine.VolumeInspect(c.t.Context(), name); err == nil {
			c.t.Errorf("volume %s is left", name)
		}
	}
	if left := c.images(); len(left) > 0 {
		c.t.Errorf("images are left: %+v", left)
	}
}

func (c *changing) images() []image.Summary {
	c.t.Helper()
	label := filters.Arg("label", ours.LabelInstance+"="+c.instance.ID)
	all, err := c.engine.ImageList(c.t.Context(), image.ListOptions{All: true, Filters: filters.NewArgs(label)})
	require.NoError(c.t, err)
	return all
}

func wantFile(t *testing.T, v driver.Volume, name, want string) {
	t.Helper()
	if got, err := os.ReadFile(filepath.Join(v.Place.Directory, name)); err != nil || string(got) != want {
		t.Errorf("the volume at %s has %s = %q, %v, want %q", v.Target, name, got, err, want)
	}
}

// A VOLUME behaves like any other directory of the root, wherever volumes are attached.
func TestImageVolume(t *testing.T) {
	require.Slow(t)
	t.Parallel() // it mostly waits for the engine
	require.Docker(t)
	n := newNode(t, "")
	declared := n.image(t, declaring("/srv/db"), 0)

	t.Run("another volume comes and goes", func(t *testing.T) {
		c := n.changing(t, declared)
		c.with().want("cat /srv/db/seed; echo 1 >/srv/db/rows; echo 1 >/rows; rm /bin/vi", "seed")
		c.with(emptyVolume(t, "/other")).want("cat /srv/db/rows /rows; stat -c %u:%g:%a /srv/db; rm /srv/db/*", "1 1 472:10:750")
		c.with().want("ls /srv/db; test ! -e /bin/vi", "")
		c.delete()
	})
	// An empty volume takes over the data; what it covered is there again after the detach.
	for name, test := range map[string]struct{ target, rows string }{
		"at it":                   {"/srv/db", "rows"},
		"above it":                {"/srv", "db/rows"},
		"at it through a link":    {"/link/db", "rows"},
		"above it through a link": {"/link", "db/rows"},
	} {
		t.Run("attached "+name, func(t *testing.T) {
			c, v := n.changing(t, declared), emptyVolume(t, test.target)
			c.with().want("echo 1 >/srv/db/rows", "")
			c.with(v).want("echo 2 >>/srv/db/rows; stat -c %u:%g:%a /srv/db", "472:10:750")
			c.with().want("cat /srv/db/rows", "1")
			c.with(v).want("cat /srv/db/rows", "1 2")
			c.delete()
			wantFile(t, v, test.rows, "1\n2\n")
		})
	}
	for target, rows := range map[string]string{"/srv/db": "rows", "/srv": "db/rows"} {
		t.Run("created with a volume at "+target, func(t *testing.T) {
			c, v := n.changing(t, declared), emptyVolume(t, target)
			c.with(v).want("cat /srv/db/seed; echo 1 >/srv/db/rows", "seed")
			wantFile(t, v, rows, "1\n")
			c.with().want("ls /srv/db; echo 2 >/srv/db/rows", "seed")
			c.with(emptyVolume(t, "/other")).want("cat /srv/db/rows", "2")
			c.delete()
		})
	}
	t.Run("its volume moves to the parent", func(t *testing.T) {
		c, v := n.changing(t, declared), emptyVolume(t, "/srv/db")
		c.with(v)
		v.Target = "/srv"
		c.with(v).want("echo 1 >/srv/db/rows; cat /srv/seed", "seed")
		c.delete()
		wantFile(t, v, "db/rows", "1\n")
	})
	t.Run("nested volumes inside it, the inner one listed first", func(t *testing.T) {
		c, inner, outer := n.changing(t, declared), emptyVolume(t, "/srv/db/wal/old"), emptyVolume(t, "/srv/db/wal")
		c.with().want("mkdir -p /srv/db/wal/old; echo 1 >/srv/db/wal/old/a; echo 1 >/srv/db/rows", "")
		c.with(inner, outer).want("echo 2 >>/srv/db/wal/old/a; echo 3 >/srv/db/wal/b; cat /srv/db/rows", "1")
		c.delete()
		wantFile(t, inner, "a", "1\n2\n")
		wantFile(t, outer, "b", "3\n")
	})
	t.Run("an empty volume inside an attached one", func(t *testing.T) {
		c, outer, escape := n.changing(t, declared), emptyVolume(t, "/srv"), emptyVolume(t, "/srv/escape/ssl")
		c.with(outer).want("echo 1 >/srv/db/rows; ln -s /etc /srv/escape", "")
		c.with(emptyVolume(t, "/srv/db"), escape, outer).want("cat /srv/db/rows; stat -c %u:%g:%a /srv/db; ls /etc/ssl", "1 472:10:750")
		c.delete()
	})
	t.Run("declared in odd ways", func(t *testing.T) {
		c := n.changing(t, n.image(t, declaring("relative", "/slash/", "/slash/inner", "/a b:c"), 0))
		const files = `/relative/f /slash/f /slash/inner/f "/a b:c/f"`
		c.with().want("echo 1 | tee "+files, "1")
		c.with(emptyVolume(t, "/other")).want("cat "+files, "1 1 1 1")
		c.with().want("cat "+files, "1 1 1 1")
		c.delete()
	})
	t.Run("the node is cleaned", func(t *testing.T) {
		c := n.changing(t, declared)
		c.with().with(emptyVolume(t, "/srv/db"))
		require.NoError(t, n.driver.Clean(t.Context()))
		c.wantGone()
	})
}

// Earlier releases let the engine mount an anonymous volume inside an attached one. Its data stays
// where the program expects it.
func TestImageVolumeOfEarlierRelease(t *testing.T) {
	require.Slow(t)
	require.Docker(t)
	n := newNetworkedNode(t)
	c, outer := n.changing(t, n.image(t, declaring("/srv/db"), 0)), emptyVolume(t, "/srv")
	found := c.with().inspect()
	require.NoError(t, n.engine.ContainerRemove(t.Context(), found.ID, container.RemoveOptions{Force: true, RemoveVolumes: true}))
	found.HostConfig.Mounts = []mount.Mount{{Type: mount.TypeBind, Source: outer.Place.Directory, Target: outer.Target}}
	_, err := n.engine.ContainerCreate(t.Context(), found.Config, found.HostConfig, nil, nil, found.Name)
	require.NoError(t, err)
	n.networked = false // the upgrade
	n.driver = n.open(t)

	c.with(outer).want("echo 1 >/srv/db/rows", "")
	if _, err := os.Stat(filepath.Join(outer.Place.Directory, "db", "rows")); err == nil {
		t.Fatal("the container is not one of an earlier release")
	}
	c.with(outer, emptyVolume(t, "/other")).want("cat /srv/db/rows", "1")
	c.with().want("cat /srv/db/rows", "1")
	c.with(outer).want("cat /srv/db/rows", "1")
	require.NoError(t, os.WriteFile(filepath.Join(outer.Place.Directory, "db", "hidden"), nil, 0o644))
	inner := emptyVolume(t, "/srv/db")
	c.with(outer, inner)
	wantFile(t, inner, "rows", "1\n")
	c.delete()
}

// Layers do not pile up, and a container at the engine's limit of 125 can still change. Flattening
// keeps files, their metadata and the image's settings.
func TestAnyNumberOfVolumeChanges(t *testing.T) {
	require.Slow(t)
	t.Parallel() // it mostly waits for the engine
	require.Docker(t)
	n := newNode(t, "")
	config := declaring("/srv/db")
	config.Env, config.WorkingDir, config.StopSignal = []string{`ODD=$a "b" \c`}, "/srv", "SIGINT"
	for _, layers := range []int{31, 125} {
		c := n.changing(t, n.image(t, config, layers))
		c.with().want("echo 0 | tee db/rows /a; chown 472:10 /a; chmod 4750 /a; rm /bin/vi", "0")
		c.with(emptyVolume(t, "/other")).want("echo 1 | tee -a db/rows /a", "1")
		c.with().want(`cat db/rows /a; stat -c %u:%g:%a /a; echo "$ODD"; test ! -e /bin/vi`, `0 1 0 1 472:10:4750 $a "b" \c`)
		found := c.inspect()
		kept, err := n.engine.ImageInspect(t.Context(), found.Image)
		require.NoError(t, err)
		if got := len(kept.RootFS.Layers); got > 2 || len(c.images()) > got || found.Config.StopSignal != "SIGINT" {
			t.Errorf("from %d layers: %d layers, %d images, stop signal %q", layers, got, len(c.images()), found.Config.StopSignal)
		}
		c.delete()
	}
}

// An image cannot pose as another instance, claim a volume, run a health check or burden the
// engine.
func TestImageConfiguration(t *testing.T) {
	require.Slow(t)
	require.Docker(t)
	n := newNode(t, "")
	victim := n.changing(t, n.image(t, declaring("/srv/db"), 0))
	victim.with().want("echo secret >/srv/db/rows", "")
	c := n.changing(t, n.image(t, container.Config{
		Healthcheck: &container.HealthConfig{Test: []string{"CMD", "true"}, Interval: 1e6},
		Labels: map[string]string{
			ours.LabelNode:       "another",
			ours.LabelGeneration: "0",
			"ciao.kept":          fmt.Sprintf(`{"volumes":[{"name":%q,"target":"/loot"}]}`, victim.inspect().Mounts[0].Name),
		},
	}, 0))
	c.with().with(emptyVolume(t, "/other")).want("test ! -e /loot", "")
	if health := c.inspect().State.Health; health != nil {
		t.Errorf("the engine checks its health: %+v", health)
	}
	c.delete()
	victim.want("cat /srv/db/rows", "secret")

	var many []string
	for i := range 65 {
		many = append(many, fmt.Sprint("/v", i))
	}
	for want, config := range map[string]container.Config{
		"65 volumes":        declaring(many...),
		"path of 300 bytes": declaring(strings.Repeat("/ab", 100)),
		"at most 256 KiB":   {Labels: map[string]string{"a": strings.Repeat("x", 300<<10)}},
	} {
		instance := n.instance(t, untilStopped)
		instance.Spec.Image = n.image(t, config, 0)
		if err := n.driver.Create(t.Context(), instance, nil); !errors.Is(err, cluster.ErrInvalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want a refusal with %q", err, want)
		}
	}
}
