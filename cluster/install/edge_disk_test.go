package install_test

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
	busyboxprogram "github.com/ciaocloud/ciao/internal/busybox"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/singlevm/e2e/machinetest"
)

// paddedImages is a registry on the loopback interface. Each image has busybox and a file of zeros.
// The layer of the image "endless" has no end.
func paddedImages(t *testing.T, paddingMiB map[string]int) (host string) {
	const manifestType = "application/vnd.docker.distribution.manifest.v2+json"
	program, err := os.ReadFile(busyboxprogram.Path())
	require.NoError(t, err)
	served := map[string][]byte{}
	add := func(content []byte) (descriptor string) {
		digest := fmt.Sprintf("sha256:%x", sha256.Sum256(content))
		served[digest] = content
		return fmt.Sprintf(`"size":%d,"digest":%q`, len(content), digest)
	}
	addImage := func(tag, layer string, unpacked []byte) {
		config := fmt.Appendf(nil, `{"architecture":%q,"os":"linux","config":{},"rootfs":{"type":"layers","diff_ids":["sha256:%x"]}}`, runtime.GOARCH, sha256.Sum256(unpacked))
		served[tag] = fmt.Appendf(nil, `{"schemaVersion":2,"mediaType":%q,"config":{"mediaType":"application/vnd.docker.container.image.v1+json",%s},
			"layers":[{"mediaType":"application/vnd.docker.image.rootfs.diff.tar.gzip",%s}]}`, manifestType, add(config), layer)
		add(served[tag])
	}
	for tag, padding := range paddingMiB {
		var plain, packed bytes.Buffer
		archive := tar.NewWriter(&plain)
		for name, content := range map[string][]byte{"busybox": program, "padding": make([]byte, padding<<20)} {
			require.NoError(t, archive.WriteHeader(&tar.Header{Name: name, Mode: 0o755, Size: int64(len(content))}))
			_, _ = archive.Write(content) // buffers do not fail
		}
		require.NoError(t, archive.Close())
		compressor, _ := gzip.NewWriterLevel(&packed, gzip.BestSpeed) // the level is valid
		_, _ = compressor.Write(plain.Bytes())
		require.NoError(t, compressor.Close())
		addImage(tag, add(packed.Bytes()), plain.Bytes())
		served[tag+"-alias"] = served[tag]
	}
	const endlessBytes = 4 << 30 // far beyond the limit, and bounded in case that fails
	endless := "sha256:" + strings.Repeat("e", 64)
	addImage("endless", fmt.Sprintf(`"size":%d,"digest":%q`, endlessBytes, endless), nil)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		content := served[path.Base(r.URL.Path)]
		switch {
		case path.Base(r.URL.Path) == endless:
			w.Header().Set("Content-Length", fmt.Sprint(endlessBytes))
			if zeros, err := os.Open("/dev/zero"); err == nil {
				defer zeros.Close()
				_, _ = io.CopyN(w, zeros, endlessBytes) // the engine hangs up
			}
		case content != nil:
			w.Header().Set("Content-Type", manifestType)
			w.Header().Set("Content-Length", fmt.Sprint(len(content)))
			w.Header().Set("Docker-Content-Digest", fmt.Sprintf("sha256:%x", sha256.Sum256(content)))
			_, _ = w.Write(content)
		case r.URL.Path != "/v2/":
			http.NotFound(w, r)
		}
	}))
	t.Cleanup(server.Close)
	return strings.TrimPrefix(server.URL, "http://")
}

// TestMachineEdgeDisk fills a member's disk offer in each way that a guest has.
func TestMachineEdgeDisk(t *testing.T) {
	require.Slow(t)
	if require.RanOnOwnMachine(t) {
		return
	}
	machines, docker := computers(t, 1), dockerEngine(t)
	t.Cleanup(func() { tellFailure(t, machines) })
	c, registry := machines[0], paddedImages(t, map[string]int{"small": 8, "large": 48, "kept": 1})
	shell(t, `docker export $(docker create --name source $1) | docker import -c 'VOLUME /data' -c 'ENV PATH=/bin' - data:1; docker rm source`, busybox)
	run := func(name, image string, command ...string) []string {
		return append([]string{"run", "--name", name, "--memory", "64", "--cpus", "0.1", image}, command...)
	}
	sleeps := func(name string) {
		c.edge(run(name, "data:1", "sh", "-c", "exec sleep 86400 # name="+name)...)
	}
	// does runs a script in a guest, which may be killed before it ends.
	does := func(name, script string) {
		shell(t, `docker exec -d "$1" sh -c "$2"`, inEngine(t, docker, "name="+name)[0].ID, script)
	}
	write := func(file string, mib int) string {
		return fmt.Sprintf("dd if=/dev/zero bs=1M count=%d >>%s", mib, file)
	}
	is := func(name string, state cluster.State, reason string) {
		t.Helper()
		eventually(t, fmt.Sprint(name, " is ", state, ": ", reason), func() bool {
			s := c.containers()[name]
			return s.State == string(state) && strings.Contains(s.Reason, reason)
		})
	}

	t.Log("a guest of a release without the bound keeps what it has")
	c.edge("create", "--cpus", "8")
	sleeps("old")
	old := inEngine(t, docker, "name=old")[0].ID
	shell(t, `docker exec "$1" sh -c "$2"`, old, write("/data/old", 48))
	require.NoError(t, os.Remove(filepath.Join(c.Root, "var/lib/ciao/edge/disk.json")))
	c.edge("create", "--disk", "400MiB", "--container-disk", "32MiB")

	for name, script := range map[string]string{
		"layer":    write("/file", 40),
		"volume":   write("/data/file", 40),
		"deleted":  "exec 3>/file; rm /file; dd if=/dev/zero bs=1M count=40 >&3; sleep 86400",
		"reserved": "fallocate -l 1073741824 /file",
	} {
		sleeps(name)
		does(name, script)
		is(name, cluster.Stopped, "32 MiB")
		if name == "reserved" { // its gigabyte must not keep the offer full
			eventually(t, "its blocks are released", func() bool { return c.try(run("after", busybox, "sleep", "86400")...).code == 0 })
			c.edge("stop", "after")
		}
		if name != "volume" {
			c.edge("stop", "--discard-data", name)
		}
	}

	t.Log("images")
	hasImage := func(tag string) bool {
		_, err := docker.ImageInspect(t.Context(), registry+"/app:"+tag)
		return err == nil
	}
	for _, tag := range []string{"large", "endless"} {
		if o := c.try(run(tag, registry+"/app:"+tag, "/busybox", "sleep", "86400")...); o.code == 0 || !strings.Contains(o.err, "32 MiB") || hasImage(tag) {
			t.Errorf("the image %s: %+v; the engine has it: %t", tag, o, hasImage(tag))
		}
	}
	c.edge(run("small", registry+"/app:small", "/busybox", "sleep", "86400")...)
	c.edge("stop", "small")
	if !hasImage("small") {
		t.Error("an image was removed although there is room")
	}

	c.edge(run("kept", registry+"/app:kept", "/busybox", "sleep", "86400")...)
	shell(t, "docker tag $1/app:kept mine:keep", registry)
	c.edge(run("alias", registry+"/app:kept-alias", "/busybox", "sleep", "86400")...)
	c.edge("stop", "kept", "alias")

	t.Log("a larger limit resumes a guest with its data, and the total still holds")
	c.edge("create", "--disk", "80MiB", "--container-disk", "all")
	machinetest.Eventually(t, "volume resumes", 3*edgeLimit, func() bool { return c.containers()["volume"].State == string(cluster.Active) })
	shell(t, `docker exec "$1" test -s /data/file`, inEngine(t, docker, "name=volume")[0].ID)
	sleeps("filler")
	does("filler", write("/file", 60))
	is("filler", cluster.Stopped, "80 MiB")
	eventually(t, "the lender sees that its offer is used up", func() bool {
		disk := items[edgeapi.Member](c, "members")[0].Disk
		return disk != nil && disk.Full && disk.OfferMiB == 80 && disk.UsedMiB >= 72
	})
	eventually(t, "the unused image is removed", func() bool { return !hasImage("small") })
	is("volume", cluster.Active, "")
	c.edgeRefuses(7, "80 MiB", run("late", busybox, "sleep", "86400")...)
	if now := inEngine(t, docker, "name=old")[0]; now.ID != old || c.containers()["old"].State != string(cluster.Active) {
		t.Errorf("the old guest is %+v", now)
	}
	c.edge("exit", "--force")
	shell(t, "docker image inspect data:1 mine:keep $1", busybox)
}
