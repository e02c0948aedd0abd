package blob

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/imagearchive/archivetest"
	"github.com/ciaocloud/ciao/internal/require"
)

const upload = "33333333-3333-4333-8333-333333333333"

func open(t *testing.T) *Store {
	t.Helper()
	s, err := Open(t.TempDir())
	require.NoError(t, err)
	return s
}

func digestOf(data []byte) string {
	sum := sha256.Sum256(data)
	return "sha256:" + hex.EncodeToString(sum[:])
}

func appendAll(t *testing.T, s *Store, data []byte) {
	t.Helper()
	if _, err := s.Append(upload, 0, int64(len(data)), bytes.NewReader(data)); err != nil {
		t.Fatal(err)
	}
}

const limit = 64 << 20

func complete(ctx context.Context, s *Store, digest string, format cluster.ImageFormat) (found cluster.Image, err error) {
	err = s.Complete(ctx, cluster.Image{ID: upload, Digest: digest, Format: format}, limit, func(image cluster.Image) error {
		found = image
		return nil
	})
	return found, err
}

func keeping(names ...string) func() (map[string]bool, error) {
	keep := map[string]bool{}
	for _, name := range names {
		keep[name] = true
	}
	return func() (map[string]bool, error) { return keep, nil }
}

// archive is a tar with the given files.
func archive(t *testing.T, files ...string) []byte {
	t.Helper()
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	for _, name := range files {
		content := strings.Repeat(name, 300)
		require.NoError(t, w.WriteHeader(&tar.Header{Name: name, Mode: 0o644, Size: int64(len(content))}))
		io.WriteString(w, content)
	}
	require.NoError(t, w.Close())
	return out.Bytes()
}

// qcow2 is a disk of 1 MiB with clusters of 64 KiB, of which the first has data; change edits it.
func qcow2(change func(disk []byte)) []byte {
	const whole = 1 << 16
	disk := make([]byte, 6*whole) // header, refcount table, refcount block, L1, L2, data
	order := binary.BigEndian
	copy(disk, qcow2Magic)
	order.PutUint32(disk[4:], 3)
	order.PutUint32(disk[20:], 16)
	order.PutUint64(disk[24:], 1<<20)
	order.PutUint32(disk[36:], 1)
	order.PutUint64(disk[40:], 3*whole)
	order.PutUint64(disk[48:], 1*whole)
	order.PutUint32(disk[56:], 1)
	order.PutUint32(disk[100:], 104)
	order.PutUint64(disk[3*whole:], 1<<63|4*whole)
	order.PutUint64(disk[4*whole:], 1<<63|5*whole)
	if change != nil {
		change(disk)
	}
	return disk
}

func TestCompleteDetectsFormat(t *testing.T) {
	image := archivetest.Image{Layers: [][]byte{archive(t, "bin/sh")}}
	saved := archivetest.Docker(t, image)
	tests := []struct {
		name   string
		data   []byte
		format cluster.ImageFormat // wanted
		want   cluster.ImageFormat
		disk   int64
	}{
		{"qcow2", qcow2(nil), "", cluster.FormatQcow2, 1 << 20},
		{"raw", make([]byte, 4096), "", cluster.FormatRaw, 4096},
		{"tar", archive(t, "bin/sh", "etc/passwd"), "", cluster.FormatTar, 0},
		{"docker save", saved, "", cluster.FormatDockerArchive, 0},
		{"OCI archive", archivetest.OCI(t, image), "", cluster.FormatOCIArchive, 0},
		{"Incus layout for a volume", archive(t, "metadata.yaml", "rootfs/a"), cluster.FormatTar, cluster.FormatTar, 0},
		{"docker save as a file system", saved, cluster.FormatTar, cluster.FormatTar, 0},
		{"a disk that looks like a tar", archive(t, "a"), cluster.FormatRaw, cluster.FormatRaw, int64(len(archive(t, "a")))},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			s := open(t)
			appendAll(t, s, test.data)
			got, err := complete(t.Context(), s, digestOf(test.data), test.format)
			require.NoError(t, err)
			want := cluster.ImageContent{ID: upload, Digest: digestOf(test.data), Format: test.want, Bytes: int64(len(test.data)), DiskBytes: test.disk}
			if want.Architecture = got.Architecture; got.Content() != want {
				t.Errorf("found %+v, want %+v", got, want)
			}
			content, err := s.Open(got.Digest)
			require.NoError(t, err)
			defer content.Close()
			if read, err := io.ReadAll(content); err != nil || !bytes.Equal(read, test.data) {
				t.Errorf("the blob has %d bytes (%v), want what was uploaded", len(read), err)
			}
		})
	}
}

func TestCompleteRefusesIncompleteContent(t *testing.T) {
	const whole = 1 << 16
	put := func(at int, value uint64) func([]byte) {
		return func(d []byte) { binary.BigEndian.PutUint64(d[at:], value) }
	}
	two := archive(t, "one", "two")
	zeros := archivetest.Files{"zeros": make([]byte, 1<<20)}.Tar(t)
	bomb := archivetest.OCI(t, archivetest.Image{Compression: "gzip", Layers: slices.Repeat([][]byte{zeros}, limit>>20+1)})
	tests := []struct {
		name   string
		data   []byte
		format cluster.ImageFormat
		digest string
		says   string
	}{
		{"another digest", make([]byte, 512), "", digestOf([]byte("x")), "the digest is sha256:"},
		{"overlay", qcow2(put(8, 512)), "", "", "overlay of another file"},
		{"data file", qcow2(put(72, incompatibleDataFile)), "", "", "keeps its data in another file"},
		{"unknown feature", qcow2(put(72, 1<<40)), "", "", "features that are not supported"},
		{"encrypted", qcow2(func(d []byte) { d[35] = 1 }), "", "", "is encrypted"},
		{"future version", qcow2(func(d []byte) { d[7] = 9 }), "", "", "version 9"},
		{"half a header", qcow2(nil)[:40], "", "", "cut off"},
		{"header alone", qcow2(nil)[:512], "", "", "cut off"},
		{"without the data", qcow2(nil)[:5*whole], "", "", "needs at least"},
		{"without the L2 table", qcow2(nil)[:4*whole+512], "", "", "needs at least"},
		{"tables beyond everything", qcow2(put(40, 1<<63)), "", "", "cut off"},
		{"L1 table beyond bounds", qcow2(func(d []byte) { binary.BigEndian.PutUint32(d[36:], 1<<31) }), "", "", "its header is invalid"},
		{"cluster of a byte", qcow2(func(d []byte) { d[23] = 0 }), "", "", "its header is invalid"},
		{"tar cut in a file", two[:700], "", "", "cut off"},
		{"tar cut between files", two[:512+1024], "", "", "it has no end"},
		{"compressed", append([]byte("\x1f\x8b\x08"), make([]byte, 600)...), "", "", "gunzip"},
		{"zip", append([]byte("PK\x03\x04"), make([]byte, 508)...), "", "", "unzip"},
		{"xz", []byte("\xfd7zXZ\x00\x00\x04"), "", "", "unxz"},
		{"bzip2", []byte("BZh91AY&SY"), "", "", "bunzip2"},
		{"pzstd", []byte("\x50\x2a\x4d\x18\x04\x00\x00\x00"), "", "", "unzstd"},
		{"squashfs", append([]byte("hsqs"), make([]byte, 4092)...), "", "", "`unsquashfs "},
		{"cpio", append([]byte("070701"), make([]byte, 506)...), "", "", "cpio -idm"},
		{"Incus layout", archive(t, "metadata.yaml", "rootfs/a"), "", "", "tar -C d/rootfs "},
		{"another architecture", archivetest.OCI(t, archivetest.Image{Architecture: "s390x", Layers: [][]byte{two}}), "", "", "--override-arch"},
		{"compressed layers beyond the limit, announced as tar", bomb, cluster.FormatTar, "", "unpacks to more than 64 MiB"},
		{"text", []byte("<html>404</html>"), "", "", "whole sectors"},
		{"tar for a disk", archive(t, "a"), cluster.FormatQcow2, "", "is tar and not qcow2"},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			s := open(t)
			appendAll(t, s, test.data)
			_, err := complete(t.Context(), s, test.digest, test.format)
			if !errors.Is(err, cluster.ErrInvalid) || !strings.Contains(err.Error(), test.says) {
				t.Errorf("refused with %v, want %q", err, test.says)
			}
			if left := s.Uploaded(upload); left != 0 {
				t.Errorf("%d bytes of it are left", left)
			}
			if _, err := s.Open(digestOf(test.data)); !errors.Is(err, cluster.ErrNotFound) {
				t.Errorf("it became a blob: %v", err)
			}
		})
	}
}

func TestDisksOfOtherHypervisorsAreRefused(t *testing.T) {
	require.Command(t, "qemu-img")
	for format, name := range map[string]string{"vmdk": "VMDK", "vdi": "VDI", "vhdx": "VHDX", "vpc": "VHD", "qed": "QED", "parallels": "Parallels"} {
		file := filepath.Join(t.TempDir(), "disk")
		if said, err := exec.CommandContext(t.Context(), "qemu-img", "create", "-f", format, file, "1M").CombinedOutput(); err != nil {
			t.Fatalf("make a disk of format %s: %v: %s", format, err, said)
		}
		data, err := os.ReadFile(file)
		require.NoError(t, err)
		_, err = inspect(t.Context(), bytes.NewReader(data), cluster.Image{Bytes: int64(len(data))}, limit)
		if !errors.Is(err, cluster.ErrInvalid) || !strings.Contains(err.Error(), name+"; convert it") {
			t.Errorf("%s: %v, want the way to convert it", format, err)
		}
	}
}

func TestUploadResumes(t *testing.T) {
	data := archive(t, "one", "two", "three")
	size := int64(len(data))
	for _, restarted := range []bool{false, true} {
		s := open(t)
		cut := errors.New("the line broke")
		n, err := s.Append(upload, 0, size, io.MultiReader(bytes.NewReader(data[:700]), iotest.ErrReader(cut)))
		if !errors.Is(err, cut) || n != 700 || s.Uploaded(upload) != 700 {
			t.Fatalf("%d bytes and %v, want 700 and the broken line", n, err)
		}
		if restarted {
			if s, err = Open(s.directory); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := s.Append(upload, 0, size, bytes.NewReader(data)); !errors.Is(err, cluster.ErrConflict) || !strings.Contains(err.Error(), "700 bytes") {
			t.Errorf("from another offset: %v, want a conflict that says where to go on", err)
		}
		if _, err := s.Append(upload, 700, size, bytes.NewReader(data[700:1000])); err != nil {
			t.Fatal(err)
		}
		if n, err := s.Append(upload, 1000, size, bytes.NewReader(data[1000:])); err != nil || n != size {
			t.Fatalf("%d bytes and %v", n, err)
		}
		if _, err := complete(t.Context(), s, digestOf(data), ""); err != nil {
			t.Error(err)
		}
	}
}

func TestUploadRefusesExtraData(t *testing.T) {
	s := open(t)
	n, err := s.Append(upload, 0, 512, bytes.NewReader(make([]byte, 513)))
	if !errors.Is(err, cluster.ErrInvalid) || n != 512 {
		t.Errorf("%d bytes and %v, want 512 and a refusal", n, err)
	}
}

func TestOneUploadAtATime(t *testing.T) {
	s := open(t)
	r, w := io.Pipe()
	done := make(chan error)
	go func() {
		_, err := s.Append(upload, 0, 1024, r)
		done <- err
	}()
	w.Write(make([]byte, 512)) // it has begun
	w.Write(nil)               // returns when the first part is in the file
	other, err := Open(s.directory)
	require.NoError(t, err)
	if _, err := other.Append(upload, 512, 1024, bytes.NewReader(nil)); !errors.Is(err, cluster.ErrConflict) {
		t.Errorf("a second upload, through another controller: %v, want a conflict", err)
	}
	if err := s.Discard(upload); !errors.Is(err, cluster.ErrConflict) {
		t.Errorf("discarded under the upload: %v", err)
	}
	w.Close()
	if err := <-done; err != nil {
		t.Error(err)
	}
	if err := s.Discard(upload); err != nil || s.Uploaded(upload) != 0 {
		t.Errorf("discard: %v, %d bytes left", err, s.Uploaded(upload))
	}
}

func TestSweepKeepsWhatIsNeeded(t *testing.T) {
	s := open(t)
	kept, lost := make([]byte, 512), make([]byte, 1024)
	for _, data := range [][]byte{kept, lost} {
		appendAll(t, s, data)
		if _, err := complete(t.Context(), s, "", ""); err != nil {
			t.Fatal(err)
		}
	}
	appendAll(t, s, []byte("half an upload"))
	other := strings.Replace(upload, "3", "4", 1)
	if _, err := s.Append(other, 0, 100, strings.NewReader("another")); err != nil {
		t.Fatal(err)
	}
	err := s.Sweep(t.Context(), keeping(digestOf(kept), other))
	require.NoError(t, err)
	if content, err := s.Open(digestOf(kept)); err != nil {
		t.Error("what is needed was swept away:", err)
	} else {
		content.Close()
	}
	if _, err := s.Open(digestOf(lost)); !errors.Is(err, cluster.ErrNotFound) {
		t.Error("a blob that nobody needs is still there:", err)
	}
	if s.Uploaded(upload) != 0 || s.Uploaded(other) == 0 {
		t.Errorf("%d bytes of the upload that nobody wants and %d of the other", s.Uploaded(upload), s.Uploaded(other))
	}
}

// TestSweepWaitsForAnotherController sweeps between the moment at which a blob appears and the
// commit of the row that names it.
func TestSweepWaitsForAnotherController(t *testing.T) {
	s := open(t)
	other, err := Open(s.directory)
	require.NoError(t, err)
	appendAll(t, s, make([]byte, 512))
	require.NoError(t, s.Complete(t.Context(), cluster.Image{ID: upload}, limit, func(image cluster.Image) error {
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		if err := other.Sweep(ctx, keeping()); !errors.Is(err, cluster.ErrUnavailable) {
			t.Errorf("the sweep did not wait: %v", err)
		}
		_, err := os.Stat(s.blob(image.Digest))
		return err
	}))
}

// No quota counts the upload of a deleted image, so it must neither keep nor take space.
func TestSweptUploadEnds(t *testing.T) {
	s := open(t)
	r, w := io.Pipe()
	done := make(chan error)
	go func() {
		_, err := s.Append(upload, 0, 4096, r)
		r.Close()
		done <- err
	}()
	w.Write(make([]byte, 512))
	w.Write(nil) // returns when the first part is in the file
	held, err := os.Open(s.upload(upload))
	require.NoError(t, err)
	defer held.Close()
	require.NoError(t, s.Sweep(t.Context(), keeping()))
	w.Write(make([]byte, 512))
	w.Close()
	if err := <-done; !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the upload went on: %v", err)
	}
	if info, err := held.Stat(); err != nil || info.Size() != 0 {
		t.Errorf("the file still has its content: %v", err)
	}
}

func TestCompleteEndsWithItsContext(t *testing.T) {
	s := open(t)
	appendAll(t, s, archive(t, "one"))
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := complete(ctx, s, "", ""); !errors.Is(err, context.Canceled) {
		t.Errorf("%v, want its end", err)
	}
	if s.Uploaded(upload) == 0 {
		t.Error("the upload is lost")
	}
}

func TestInvalidNames(t *testing.T) {
	s := open(t)
	for _, name := range []string{"", "../blobs/x", "sha256:../../etc/passwd"} {
		if _, err := s.Append(name, 0, 1, strings.NewReader("x")); !errors.Is(err, cluster.ErrInvalid) {
			t.Errorf("upload %q: %v", name, err)
		}
		if _, err := s.Open(name); !errors.Is(err, cluster.ErrInvalid) {
			t.Errorf("blob %q: %v", name, err)
		}
	}
}

// FuzzInspect looks at contents of strangers: nothing may be taken for a disk that names other
// files, and nothing may panic.
func FuzzInspect(f *testing.F) {
	f.Add(qcow2(nil)[:4096])
	f.Add([]byte("ustar"))
	f.Fuzz(func(t *testing.T, data []byte) {
		found, err := inspect(t.Context(), bytes.NewReader(data), cluster.Image{Bytes: int64(len(data))}, limit)
		format, disk := found.Format, found.DiskBytes
		if err != nil {
			if !errors.Is(err, cluster.ErrInvalid) && !errors.Is(err, io.EOF) {
				t.Errorf("refused with an error of no class: %v", err)
			}
			return
		}
		if format == cluster.FormatQcow2 && (disk <= 0 || binary.BigEndian.Uint64(data[8:]) != 0) {
			t.Errorf("took a disk of %d bytes with the backing file at %d", disk, binary.BigEndian.Uint64(data[8:]))
		}
	})
}

func TestManyNamesOfOneTableAreRefused(t *testing.T) {
	s := open(t)
	appendAll(t, s, qcow2(func(disk []byte) {
		binary.BigEndian.PutUint32(disk[36:], 100)
		for i := range 100 {
			binary.BigEndian.PutUint64(disk[3<<16+8*i:], 4<<16)
		}
	}))
	if _, err := complete(t.Context(), s, "", ""); !errors.Is(err, cluster.ErrInvalid) || !strings.Contains(err.Error(), "more tables") {
		t.Errorf("%v, want a refusal", err)
	}
}
