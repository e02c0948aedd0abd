package process_test

import (
	"archive/tar"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/imagearchive/archivetest"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/storage"
	"github.com/ciaocloud/ciao/cluster/node/storage/xattr/xattrtest"
	"github.com/ciaocloud/ciao/internal/require"
)

// image writes an archive; contents that begin with "-> " are links.
func image(t *testing.T, contents map[string]string) *driver.Image {
	t.Helper()
	path := filepath.Join(t.TempDir(), "image.tar")
	file, err := os.Create(path)
	require.NoError(t, err)
	defer file.Close()
	writer := tar.NewWriter(file)
	for name, content := range contents {
		header := &tar.Header{Name: name, Mode: 0o755, Size: int64(len(content))}
		if target, link := strings.CutPrefix(content, "-> "); link {
			header.Typeflag, header.Linkname, header.Size, content = tar.TypeSymlink, target, 0, ""
		}
		require.NoError(t, writer.WriteHeader(header))
		if _, err := writer.Write([]byte(content)); err != nil {
			t.Fatal(err)
		}
	}
	require.NoError(t, writer.Close())
	return &driver.Image{ImageContent: cluster.ImageContent{Name: "tools", Format: cluster.FormatTar}, Path: path}
}

// pipe is an image that has a pipe in a file's place.
func pipe(t *testing.T, name string) *driver.Image {
	t.Helper()
	made := image(t, nil)
	file, err := os.Create(made.Path)
	require.NoError(t, err)
	defer file.Close()
	writer := tar.NewWriter(file)
	require.NoError(t, writer.WriteHeader(&tar.Header{Name: name, Typeflag: tar.TypeFifo, Mode: 0o644}))
	require.NoError(t, writer.Close())
	return made
}

// A process with an image sees the image's files and nothing of the node's.
func TestImage(t *testing.T) {
	require.Command(t, "busybox")
	busybox, err := os.ReadFile("/bin/busybox")
	require.NoError(t, err)
	n := newNode(t)
	instance := n.instance(t, "sh", "-c", "exec 2>&1; /bin/busybox ls -d /usr /etc/os-release; cat /data; id -u; echo $(/bin/busybox cut -d' ' -f2 /etc/resolv.conf)")
	instance.Spec.Image, instance.Spec.User, instance.Spec.Directory = "tools", "1234", "/srv"
	instance.Image = image(t, map[string]string{
		"bin/busybox": string(busybox), "bin/sh": "-> busybox", "bin/cat": "-> busybox", "bin/id": "-> busybox", "data": "of the image\n", "srv/x": "",
		"etc/passwd": "-> /../../../../../../etc/passwd", // it leads nowhere
	})
	n.begin(t, instance)
	n.becomes(t, instance.ID, driver.Ended)
	want := "ls: /usr: No such file or directory\nls: /etc/os-release: No such file or directory\nof the image\n1234\ntenant.test 172.16.5.1\n"
	if got := n.said(t, instance.ID); got != want {
		t.Errorf("it said %q, want %q", got, want)
	}
}

func TestContainerImage(t *testing.T) {
	require.Command(t, "busybox")
	busybox, err := os.ReadFile("/bin/busybox")
	require.NoError(t, err)
	n := newNode(t)
	instance := n.instance(t, "/bin/sh", "-c", "echo /srv/*")
	instance.Spec.Image, instance.Spec.User, instance.Image = "tools", "1234", image(t, nil)
	instance.Image.Format = cluster.FormatOCIArchive
	require.NoError(t, os.WriteFile(instance.Image.Path, archivetest.OCI(t, archivetest.Image{Compression: "gzip", Layers: [][]byte{
		archivetest.Files{"bin/sh": busybox, "srv/deleted": nil, "srv/kept": nil}.Tar(t),
		archivetest.Files{"srv/.wh.deleted": nil, "srv/new": nil}.Tar(t),
	}}), 0o644))
	n.begin(t, instance)
	n.becomes(t, instance.ID, driver.Ended)
	if got := n.said(t, instance.ID); got != "/srv/kept /srv/new\n" {
		t.Errorf("it said %q", got)
	}
}

// An empty volume begins with what the image has there, and is its user's to write to.
func TestVolumeFromImage(t *testing.T) {
	require.Slow(t)
	require.Command(t, "busybox")
	busybox, err := os.ReadFile("/bin/busybox")
	require.NoError(t, err)
	n := newNode(t)
	instance := n.instance(t, "sh", "-c", "exec 2>&1; cat /data/note && echo mine >/data/note && echo more >/data/new; cat /none/note; echo new >/none/note")
	instance.Spec.Image, instance.Spec.User = "tools", "1234"
	instance.Image = image(t, map[string]string{"bin/busybox": string(busybox), "bin/sh": "-> busybox", "bin/cat": "-> busybox", "srv/note": "of the image\n", "data": "-> srv"})
	for _, target := range []string{"/data", "/none"} {
		directory := filepath.Join(t.TempDir(), "files")
		require.NoError(t, os.Mkdir(directory, 0o755))
		instance.Volumes = append(instance.Volumes, driver.Volume{Name: target[1:], Target: target, Place: storage.Place{Directory: directory}})
	}
	n.begin(t, instance)
	n.becomes(t, instance.ID, driver.Ended)
	want := "of the image\nsh: can't create /data/note: Permission denied\ncat: can't open '/none/note': No such file or directory\n"
	if got := n.said(t, instance.ID); got != want {
		t.Errorf("it said %q, want %q", got, want)
	}
}

func TestVolumeGetsTheAttributesOfTheImage(t *testing.T) {
	require.Command(t, "busybox")
	n, source, files := newNode(t), t.TempDir(), t.TempDir()
	require.NoError(t, exec.Command("sh", "-ec", `cd "$0"; chmod 755 .; mkdir data; touch data/note data/plain; cp /bin/busybox true`, source).Run())
	xattrtest.Give(t, source+"/data", xattrtest.Default)
	xattrtest.Give(t, source+"/data/note", xattrtest.User, xattrtest.Access, xattrtest.Capability)
	instance := n.instance(t, "/true")
	instance.Spec.Image, instance.Spec.User, instance.Image = "tools", "1234", image(t, nil)
	require.NoError(t, exec.Command("tar", "--xattrs", "-C", source, "-cf", instance.Image.Path, ".").Run())
	instance.Volumes = []driver.Volume{{Name: "data", Target: "/data", Place: storage.Place{Directory: files}}}
	n.begin(t, instance)
	xattrtest.Want(t, files, xattrtest.Default)
	xattrtest.Want(t, files+"/note", xattrtest.User, xattrtest.Access)
	xattrtest.Want(t, files+"/plain")
}

func TestBadImages(t *testing.T) {
	n := newNode(t)
	text := filepath.Join(t.TempDir(), "text.tar")
	require.NoError(t, os.WriteFile(text, []byte("no archive"), 0o644))
	for name, test := range map[string]struct {
		image *driver.Image
		user  string
		words string
	}{
		"no archive":       {&driver.Image{ImageContent: cluster.ImageContent{Name: "tools", Format: cluster.FormatTar}, Path: text}, "1", "cannot unpack image"},
		"a disk":           {&driver.Image{ImageContent: cluster.ImageContent{Name: "tools", Format: cluster.FormatRaw}, Path: text}, "1", "needs a tar archive"},
		"a file as /etc":   {image(t, map[string]string{"etc": "x"}), "1", "does not hold a root directory"},
		"a pipe of users":  {pipe(t, "etc/passwd"), "nobody", "there is no user nobody"},
		"a uid that wraps": {image(t, map[string]string{"etc/passwd": "app:x:4294967296:1::/:"}), "app", "out of range"},
		"endless users":    {image(t, map[string]string{"etc/passwd": strings.Repeat("a:x:1:1::/:\n", 1<<17) + "app:x:2:2::/:"}), "app", "there is no user app"},
		"a way out":        {image(t, map[string]string{"proc": "-> /tmp"}), "1", "escapes"},
		"the node's user":  {image(t, map[string]string{"etc/passwd": "-> /../../../../../../etc/passwd", "bin/sh": "x"}), "nobody", "there is no user nobody"},
	} {
		t.Run(name, func(t *testing.T) {
			instance := n.instance(t, "/bin/sh")
			instance.Spec.Image, instance.Spec.User, instance.Image = "tools", test.user, test.image
			err := n.driver.Create(t.Context(), instance, nil)
			if !errors.Is(err, cluster.ErrInvalid) || !strings.Contains(err.Error(), test.words) {
				t.Errorf("the error is %v, want words %q", err, test.words)
			}
			if status, err := n.driver.Status(t.Context(), instance.ID); err != nil || status.Condition != driver.Absent {
				t.Errorf("status is %+v, %v", status, err)
			}
		})
	}
}
