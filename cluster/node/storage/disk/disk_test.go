package disk

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/storage"
	"github.com/ciaocloud/ciao/internal/require"
)

func tool(t *testing.T, program string, args ...string) {
	t.Helper()
	require.Command(t, program)
	if said, err := exec.CommandContext(t.Context(), program, args...).CombinedOutput(); err != nil {
		t.Fatalf("%s %v: %v: %s", program, args, err, said)
	}
}

// sparse returns a raw disk with random data at its ends and in a few other places.
func sparse(t *testing.T, size int64) *os.File {
	t.Helper()
	file, err := os.Create(filepath.Join(t.TempDir(), "a, raw: disk"))
	require.NoError(t, err)
	t.Cleanup(func() { file.Close() })
	source := rand.NewChaCha8([32]byte{})
	random := rand.New(source)
	for _, at := range []int64{0, size - 1, random.Int64N(size), random.Int64N(size), random.Int64N(size)} {
		data := make([]byte, min(size-at, 1+random.Int64N(3<<19)))
		source.Read(data)
		_, err := file.WriteAt(data, at)
		require.NoError(t, err)
	}
	return file
}

// comparer is a writer that expects the content of a reader.
type comparer struct {
	want   io.Reader
	buffer [1 << 20]byte
}

func (c *comparer) Write(got []byte) (int, error) {
	if _, err := io.ReadFull(c.want, c.buffer[:len(got)]); err != nil || !bytes.Equal(got, c.buffer[:len(got)]) {
		return 0, errors.New("the content differs")
	}
	return len(got), nil
}

// A pipe gets references to pages instead of copies. Data beyond the end of the file is zero.
func TestExportToAPipe(t *testing.T) {
	const size = 24<<20 + sectorSize
	raw, path := sparse(t, size), filepath.Join(t.TempDir(), "disk.qcow2")
	require.NoError(t, Import(t.Context(), raw, size, path))
	require.NoError(t, Grow(t.Context(), path, 32<<20))
	tool(t, "qemu-io", "-c", "write 31M 64k", path)
	info, err := os.Stat(path)
	require.NoError(t, err)
	require.NoError(t, os.Truncate(path, info.Size()-1000))
	tool(t, "qemu-img", "convert", "-O", "raw", path, path+".raw")
	want, err := os.ReadFile(path + ".raw")
	require.NoError(t, err)

	output, input, err := os.Pipe()
	require.NoError(t, err)
	defer output.Close()
	exported := make(chan error, 1)
	go func() { exported <- errors.Join(Export(t.Context(), Qcow2(path), input), input.Close()) }()
	got, err := io.ReadAll(output)
	if err := errors.Join(err, <-exported); err != nil || !bytes.Equal(got, want) {
		t.Errorf("got %d bytes that differ from the disk's %d: %v", len(got), len(want), err)
	}
}

func TestImportAndExport(t *testing.T) {
	for _, size := range []int64{sectorSize, clusterSize, 540672, 5<<20 + sectorSize, perTable*clusterSize + clusterSize} {
		raw, path := sparse(t, size), filepath.Join(t.TempDir(), "disk.qcow2")
		require.NoError(t, Import(t.Context(), raw, size, path))
		tool(t, "qemu-img", "check", path)
		tool(t, "qemu-img", "compare", "-f", "raw", "-F", "qcow2", raw.Name(), path)
		if info, err := os.Stat(path); err != nil || info.Size() > 8<<20 {
			t.Errorf("%d bytes: the file is not sparse: %v, %v", size, info, err)
		}
		want := &io.LimitedReader{R: io.NewSectionReader(raw, 0, size), N: size}
		if err := Export(t.Context(), Qcow2(path), &comparer{want: want}); err != nil || want.N != 0 {
			t.Errorf("export of %d bytes: %v, %d bytes are missing", size, err, want.N)
		}
		require.NoError(t, Grow(t.Context(), path, 1<<30))
		tool(t, "qemu-io", "-c", "write 1000M 1M", path)
		tool(t, "qemu-img", "check", path)
	}
}

// The refcounts of a file must be right on both sides of the size that needs another block.
func TestRefcountBlocks(t *testing.T) {
	for data := int64(perBlock - 9); data < perBlock-5; data++ {
		path := filepath.Join(t.TempDir(), "disk.qcow2")
		w, err := newWriter(path, 4<<30)
		require.NoError(t, err)
		l2 := make([]byte, clusterSize)
		for i := range data {
			binary.BigEndian.PutUint64(l2[8*(i%perTable):], uint64(w.clusters*clusterSize)|unshared)
			w.clusters++ // a hole stands for the data
			if (i+1)%perTable == 0 || i+1 == data {
				binary.BigEndian.PutUint64(w.l1[8*(i/perTable):], w.add(l2)|unshared)
				clear(l2)
			}
		}
		require.NoError(t, errors.Join(w.finish(), w.file.Close()))
		tool(t, "qemu-img", "check", path)
	}
}

func TestImportRefusesWrongStreams(t *testing.T) {
	broken := errors.New("broken")
	data := func(n int) io.Reader { return strings.NewReader(strings.Repeat("x", n)) }
	for name, c := range map[string]struct {
		stream io.Reader
		size   int64
		want   error
	}{
		"empty":          {data(0), 1 << 20, cluster.ErrInvalid},
		"short":          {data(1<<20 - 1), 1 << 20, cluster.ErrInvalid},
		"long":           {data(1<<20 + 1), 1 << 20, cluster.ErrInvalid},
		"odd size":       {data(1000), 1000, cluster.ErrInvalid},
		"negative size":  {data(0), -512, cluster.ErrInvalid},
		"huge size":      {data(0), 1 << 62, cluster.ErrInvalid},
		"fails midway":   {io.MultiReader(data(1000), iotest.ErrReader(broken)), 1 << 20, broken},
		"fails at close": {io.MultiReader(data(1<<20), iotest.ErrReader(broken)), 1 << 20, broken},
	} {
		path := filepath.Join(t.TempDir(), "disk.qcow2")
		if err := Import(t.Context(), c.stream, c.size, path); !errors.Is(err, c.want) {
			t.Errorf("%s: %v, want %v", name, err, c.want)
		}
		if _, err := os.Stat(path); err == nil {
			t.Errorf("%s: a file is left", name)
		}
	}
}

// A header's backing file or data file is never opened, and never silently read as zeros.
func TestHeadersLeadNowhere(t *testing.T) {
	directory := t.TempDir()
	in := func(name string) string { return filepath.Join(directory, name) }
	base := storage.File{Path: sparse(t, 4<<20).Name(), Format: cluster.FormatRaw}
	tool(t, "qemu-img", "create", "-f", "qcow2", "-u", "-F", "raw", "-b", in("absent"), in("overlay"), "4M")
	tool(t, "qemu-img", "create", "-f", "qcow2", "-o", "data_file="+in("data"), in("split"), "4M")
	for _, path := range []string{in("overlay"), in("split"), base.Path} {
		for _, err := range []error{Export(t.Context(), Qcow2(path), io.Discard), Copy(t.Context(), Qcow2(path), in("copy"))} {
			if !errors.Is(err, cluster.ErrInvalid) {
				t.Errorf("%s: %v, want invalid", path, err)
			}
		}
	}
	require.NoError(t, Convert(t.Context(), Qcow2(in("overlay")), base, in("copy")))
	tool(t, "qemu-img", "compare", "-f", "raw", base.Path, in("copy"))

	tool(t, "qemu-img", "create", "-f", "qcow2", in("compressed"), "4M")
	tool(t, "qemu-io", "-c", "write -c 0 64k", in("compressed"))
	if err := Export(t.Context(), Qcow2(in("compressed")), io.Discard); err == nil {
		t.Error("compressed clusters were exported")
	}
}

func TestWhileRoom(t *testing.T) {
	directory, fill := require.Disk(t, 20<<20)
	err := WhileRoom(t.Context(), directory, func(ctx context.Context) error {
		fill(1 << 20)
		<-ctx.Done()
		return context.Cause(ctx)
	})
	if !errors.Is(err, cluster.ErrNoCapacity) {
		t.Errorf("%v, want no capacity", err)
	}
}
