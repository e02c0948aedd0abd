package local

//test:tier push

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/storage"
	"github.com/ciaocloud/ciao/cluster/node/storage/storagetest"
	"github.com/ciaocloud/ciao/cluster/node/storage/xattr/xattrtest"
	"github.com/ciaocloud/ciao/internal/require"
)

const note = "from an image"

func TestConformance(t *testing.T) {
	require.Root(t)
	require.Command(t, "qemu-img")
	require.Command(t, "qemu-io")
	storagetest.Run(t, []cluster.VolumeContent{cluster.ContentDisk, cluster.ContentFiles}, func(t *testing.T) storagetest.Harness {
		directory := t.TempDir()
		var opened *Driver
		open := func(t *testing.T) storage.Driver {
			if opened != nil {
				opened.Close()
			}
			var err error
			if opened, err = Open(directory); err != nil {
				t.Fatal(err)
			}
			return opened
		}
		return storagetest.Harness{
			Driver: open(t), Reopen: open, Write: write, Read: read, Size: size, Note: note,
			Images: map[cluster.VolumeContent]storage.Image{
				cluster.ContentDisk:  {Path: rawImage(t), Format: cluster.FormatRaw},
				cluster.ContentFiles: {Path: tarImage(t, &tar.Header{Name: "note", Mode: 0o644}), Format: cluster.FormatTar},
			},
		}
	})
}

// write leaves a note: in a disk the length of a run of the byte 7 at its beginning is that of the
// note, whose text is beside it.
func write(t *testing.T, place storage.Place, text string) {
	t.Helper()
	if place.Directory != "" {
		require.NoError(t, os.WriteFile(filepath.Join(place.Directory, "note"), []byte(text), 0o644))
		return
	}
	pattern := t.TempDir() + "/pattern"
	require.NoError(t, os.WriteFile(pattern, append([]byte(text), make([]byte, 512-len(text))...), 0o600))
	tool(t, "qemu-io", "-f", "qcow2", "-c", "write -s "+pattern+" 0 512", place.File.Path)
}

func read(t *testing.T, place storage.Place) string {
	t.Helper()
	if place.Directory != "" {
		data, err := os.ReadFile(filepath.Join(place.Directory, "note"))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			t.Fatal(err)
		}
		return string(data)
	}
	raw := filepath.Join(t.TempDir(), "raw")
	tool(t, "qemu-img", "convert", "-f", "qcow2", "-O", "raw", place.File.Path, raw)
	data, err := os.ReadFile(raw)
	require.NoError(t, err)
	return string(bytes.TrimRight(data[:512], "\x00"))
}

func size(t *testing.T, place storage.Place) int64 {
	t.Helper()
	var info struct {
		Size int64 `json:"virtual-size"`
	}
	require.NoError(t, json.Unmarshal(tool(t, "qemu-img", "info", "--output=json", place.File.Path), &info))
	return info.Size >> 20
}

func tool(t *testing.T, program string, args ...string) []byte {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), program, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s %s: %v: %s", program, strings.Join(args, " "), err, out)
	}
	return out
}

func rawImage(t *testing.T) string {
	t.Helper()
	name := filepath.Join(t.TempDir(), "image.raw")
	require.NoError(t, os.WriteFile(name, append([]byte(note), make([]byte, 1<<20-len(note))...), 0o444))
	return name
}

// tarImage is an archive; its files hold the note.
func tarImage(t *testing.T, headers ...*tar.Header) string {
	t.Helper()
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	for _, header := range headers {
		if header.Typeflag == tar.TypeReg || header.Typeflag == 0 {
			header.Size = int64(len(note))
		}
		require.NoError(t, w.WriteHeader(header))
		if header.Size > 0 {
			io.WriteString(w, note)
		}
	}
	require.NoError(t, w.Close())
	name := filepath.Join(t.TempDir(), "image.tar")
	require.NoError(t, os.WriteFile(name, out.Bytes(), 0o444))
	return name
}

func TestArchivesKeepOwnersAndModesAndNoDevices(t *testing.T) {
	require.Root(t)
	d, err := Open(t.TempDir())
	require.NoError(t, err)
	id := uuid.NewString()
	image := tarImage(t,
		&tar.Header{Name: "./", Typeflag: tar.TypeDir, Mode: 0o2770, Uid: 999, Gid: 998},
		&tar.Header{Name: "bin/", Typeflag: tar.TypeDir, Mode: 0o750, Uid: 7},
		&tar.Header{Name: "bin/su", Mode: 0o4755, Uid: 33, Gid: 34, ModTime: time.Unix(1e9, 0)},
		&tar.Header{Name: "bin/alias", Typeflag: tar.TypeSymlink, Linkname: "su"},
		&tar.Header{Name: "/sbin", Typeflag: tar.TypeSymlink, Linkname: "bin"},
		&tar.Header{Name: "../sbin/again", Typeflag: tar.TypeLink, Linkname: "/bin/su"},
		&tar.Header{Name: "dev/mem", Typeflag: tar.TypeChar, Mode: 0o666, Devmajor: 1, Devminor: 1})
	err = d.Create(t.Context(), storage.Volume{ID: id, Content: cluster.ContentFiles}, storage.Origin{Image: &storage.Image{Path: image, Format: cluster.FormatTar}})
	require.NoError(t, err)
	place, err := d.Find(t.Context(), id)
	require.NoError(t, err)
	got := tool(t, "sh", "-c", "cd "+place.Directory+" && stat -c '%n %A %u %g %h' bin bin/su bin/alias && stat -c '%A %u %g' . && stat -c %Y bin/su && ls -A dev")
	want := "bin drwxr-x--- 7 0 2\nbin/su -rwsr-xr-x 33 34 2\nbin/alias lrwxrwxrwx 0 0 1\ndrwxrws--- 999 998\n1000000000\n"
	if string(got) != want {
		t.Errorf("unpacked\n%swant\n%s", got, want)
	}
}

func TestArchivesOfGNUTar(t *testing.T) {
	require.Root(t)
	source := t.TempDir()
	tool(t, "sh", "-ec", "cd "+source+"; mkdir d; echo >d/program; chown 9 d/program; truncate -s 1M d/sparse")
	xattrtest.Give(t, source, xattrtest.User)
	xattrtest.Give(t, source+"/d", xattrtest.Default)
	xattrtest.Give(t, source+"/d/program", xattrtest.User, xattrtest.Access, xattrtest.Capability)
	through := func(options ...string) string {
		archive, files := t.TempDir()+"/image.tar", t.TempDir()
		tool(t, "tar", append(options, "-C", source, "-cf", archive, ".")...)
		require.NoError(t, unpack(t.Context(), archive, files))
		return files
	}
	for _, files := range []string{through("--xattrs"), through("--xattrs", "--acls")} {
		xattrtest.Want(t, files, xattrtest.User)
		xattrtest.Want(t, files+"/d", xattrtest.Default)
		xattrtest.Want(t, files+"/d/program", xattrtest.User, xattrtest.Access, xattrtest.Capability)
		xattrtest.Want(t, files+"/d/sparse") // it inherits no ACL
	}
	tool(t, "diff", "-r", source, through("--sparse", "--format=gnu"))
	tool(t, "diff", "-r", source, through("--acls"))

	malformed := tarImage(t, &tar.Header{Name: "file", PAXRecords: map[string]string{"SCHILY.acl.access": "user:7:rwx"}})
	if err := unpack(t.Context(), malformed, t.TempDir()); !errors.Is(err, cluster.ErrInvalid) {
		t.Errorf("an incomplete ACL: %v", err)
	}
}

// Open must return quickly, because a VM may be paused until the launcher has started.
func TestLeftoversAreRemovedAfterOpen(t *testing.T) {
	directory, id := t.TempDir(), uuid.NewString()
	for _, name := range []string{newPrefix + id, gonePrefix + uuid.NewString()} {
		require.NoError(t, os.MkdirAll(filepath.Join(directory, name, "files", "old"), 0o700))
	}
	d, err := Open(directory)
	require.NoError(t, err)
	defer d.Close()
	require.NoError(t, d.Create(t.Context(), storage.Volume{ID: id, Content: cluster.ContentFiles}, storage.Origin{}))
	if old, _ := filepath.Glob(directory + "/" + gonePrefix + "*/files/old"); len(old) != 2 {
		t.Errorf("the leftovers are %v, want both", old)
	}
	require.NoError(t, d.RemoveLeftovers())
	if left, _ := filepath.Glob(directory + "/*/*"); len(left) != 1 || left[0] != filepath.Join(directory, id, "files") {
		t.Errorf("left %v, want only the new volume", left)
	}
}

// TestDirectoryIsLocked: whoever comes second touches nothing of what the first is making.
func TestDirectoryIsLocked(t *testing.T) {
	directory := t.TempDir()
	first, err := Open(directory)
	require.NoError(t, err)
	making := filepath.Join(directory, newPrefix+uuid.NewString())
	require.NoError(t, os.Mkdir(making, 0o700))
	if _, err := Open(directory); !errors.Is(err, cluster.ErrConflict) {
		t.Errorf("opened twice: %v, want conflict", err)
	}
	if _, err := os.Stat(making); err != nil {
		t.Errorf("the second took away what the first was making: %v", err)
	}
	require.NoError(t, first.Close())
	second, err := Open(directory)
	require.NoError(t, err)
	second.Close()
	if _, err := os.Stat(making); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("what the first left is still there: %v", err)
	}
}
