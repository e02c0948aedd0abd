package precopy

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/require"
)

// connect starts a receiver, and returns its sender and a function that waits for its error.
func connect(t *testing.T, source, target string, sending, receiving Options) (*Sender, func() error) {
	t.Helper()
	near, far := net.Pipe()
	done := make(chan error, 1)
	go func() {
		_, err := Receive(t.Context(), far, target, receiving)
		far.Close()
		done <- err
	}()
	received := sync.OnceValue(func() error { return <-done })
	s := NewSender(near, source, sending)
	s.settle = tick
	t.Cleanup(func() { s.Close(); _ = received() })
	return s, received
}

// randomData returns bytes that no other call with the same generator returns.
func randomData(r *rand.Rand, size int) []byte {
	data := make([]byte, size)
	rand.NewChaCha8([32]byte{byte(r.Uint32()), byte(r.Uint32()), byte(r.Uint32()), byte(r.Uint32())}).Read(data)
	return data
}

func seeded(seed uint64) *rand.Rand { return rand.New(rand.NewPCG(seed, 0)) }

func TestEverythingArrives(t *testing.T) {
	source, target := directories(t, t.TempDir())
	fillWithEverything(t, source)
	age()
	s, received := connect(t, source, target, Options{}, Options{})
	run(t, s, Early)
	// A new file must not inherit the ACL of its directory's copy.
	require.NoError(t, os.Chmod(source+"/d/plain", 0o600))
	if result, want := run(t, s, Frozen), (Result{Bytes: 16<<20 + 7, Copied: fileWork, Skipped: 1, Example: "d/socket"}); result != want {
		t.Errorf("the last pass: %+v, want %+v", result, want)
	}
	require.NoError(t, received())
	wantSame(t, source, target)
	if info, err := statAt(unix.AT_FDCWD, target+"/sparse"); err != nil || allocated(info) > 64<<10 {
		t.Errorf("the holes are filled: %+v, %v", info, err)
	}
	if beside, _ := os.ReadDir(filepath.Dir(target)); len(beside) != 2 {
		t.Errorf("beside the source and the copy: %v", beside)
	}
}

// mutateBlocks writes to a file, punches a hole or changes its size, around the bounds of blocks
// and segments.
func mutateBlocks(r *rand.Rand, root *os.Root) {
	file, err := root.OpenFile([]string{"a", "c", "d", "a/c"}[r.IntN(4)], os.O_WRONLY|os.O_CREATE, 0o644)
	if err != nil {
		return
	}
	defer file.Close()
	offset := []int64{0, largeFile - 2*blockSize, segmentSize - 2*blockSize}[r.IntN(3)] + r.Int64N(16)*4096 + r.Int64N(2)*r.Int64N(4096)
	switch size := 1 + r.IntN(3*blockSize); r.IntN(6) {
	case 0:
		file.Truncate(offset)
	case 1:
		unix.Fallocate(fd(file), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, offset*r.Int64N(2), int64(size)<<(5*r.IntN(2)))
	case 2:
		file.WriteAt(make([]byte, size), offset)
	default:
		file.WriteAt(randomData(r, size), offset)
	}
}

func TestRandomHistoriesArrive(t *testing.T) {
	for seed := range uint64(16) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			source, target := directories(t, t.TempDir())
			root, err := os.OpenRoot(source)
			require.NoError(t, err)
			defer root.Close()
			r, frozen := seeded(seed), false
			change := func(n int) {
				for ; n > 0 && !frozen; n-- {
					if r.Uint64N(8) < seed%8 {
						mutateBlocks(r, root)
					} else {
						mutate(r, root)
					}
				}
			}
			during := func(int64) { change(r.IntN(2)) }
			s, received := connect(t, source, target, Options{Report: during, Room: func(int64) error { during(0); return nil }}, Options{})
			s.index.inMemory = int(seed / 8) // half of the indexes are on disk
			for range 4 {
				frozen = false
				for range 2 {
					if change(r.IntN(30)); r.IntN(4) > 0 {
						age()
					}
					run(t, s, Early)
				}
				// An early pass over a quiet source makes a complete copy too.
				frozen = true
				age()
				run(t, s, Early)
				wantSame(t, source, target)
			}
			frozen = false
			change(10)
			frozen = true
			run(t, s, Frozen)
			require.NoError(t, received())
			wantSame(t, source, target)
		})
	}
}

func TestOnlyChangedBlocksAreSent(t *testing.T) {
	source, target := directories(t, t.TempDir())
	require.NoError(t, os.WriteFile(source+"/table", randomData(seeded(1), 2*segmentSize), 0o600))
	file, err := os.OpenFile(source+"/table", os.O_RDWR, 0)
	require.NoError(t, err)
	defer file.Close()
	var sent int64
	s, _ := connect(t, source, target, Options{Report: func(bytes int64) { sent += bytes }}, Options{})
	s.settle = 1 << 62 // the file is always busy
	if result := run(t, s, Early); sent != 2*segmentSize || result.Deferred < sent {
		t.Errorf("the first pass sent %d bytes of a busy file: %+v", sent, result)
	}
	sent = 0
	_, err = file.WriteAt([]byte("across"), segmentSize-3)
	require.NoError(t, errors.Join(err, unix.Fallocate(fd(file), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 0, segmentSize/2)))
	if run(t, s, Frozen); sent != 2*blockSize {
		t.Errorf("the last pass sent %d bytes", sent)
	}
	wantSame(t, source, target)
	if info, err := statAt(unix.AT_FDCWD, target+"/table"); err != nil || allocated(info) >= 2*segmentSize {
		t.Errorf("the new hole is filled: %+v, %v", info, err)
	}
}

func TestHolesAreNotRead(t *testing.T) {
	source, target := directories(t, t.TempDir())
	const size = 4 << 40 // reading it would take hours
	file, err := os.Create(source + "/disk")
	require.NoError(t, err)
	defer file.Close()
	s, _ := connect(t, source, target, Options{}, Options{})
	for i, mode := range []Mode{Early, Frozen} {
		_, err := file.WriteAt([]byte("data"), size>>(1-i))
		require.NoError(t, err)
		run(t, s, mode)
	}
	copied, err := os.Open(target + "/disk")
	require.NoError(t, err)
	defer copied.Close()
	for _, offset := range []int64{size / 2, size} {
		got := make([]byte, 4)
		if _, err := copied.ReadAt(got, offset); err != nil || string(got) != "data" {
			t.Errorf("at %d: %q, %v", offset, got, err)
		}
	}
}

func TestMappedWritesArrive(t *testing.T) {
	tracked, _ := directories(t, t.TempDir())
	untracked, _ := require.Disk(t, 1<<20) // on tmpfs, they do not change the ctime
	for _, source := range []string{tracked, untracked} {
		require.NoError(t, errors.Join(os.WriteFile(source+"/file", make([]byte, largeFile), 0o600), os.Link(source+"/file", source+"/link")))
		file, err := os.OpenFile(source+"/file", os.O_RDWR, 0)
		require.NoError(t, err)
		defer file.Close()
		page, err := unix.Mmap(fd(file), 0, 4096, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
		require.NoError(t, err)
		defer unix.Munmap(page)
		target := t.TempDir() + "/files"
		s, _ := connect(t, source, target, Options{}, Options{})
		for _, mode := range []Mode{Early, Early, Frozen} {
			page[0]++
			age()
			run(t, s, mode)
			wantSame(t, source, target)
		}
	}
}

func TestFullTargetEndsBothSides(t *testing.T) {
	source, _ := directories(t, t.TempDir())
	require.NoError(t, os.WriteFile(source+"/file", randomData(seeded(1), 4<<20), 0o600))
	small, _ := require.Disk(t, 1<<20)
	for name, options := range map[string]Options{"enospc": {}, "room": {Room: func(int64) error { return cluster.ErrNoCapacity }}} {
		s, received := connect(t, source, filepath.Join(small, name), Options{}, options)
		_, err := s.Pass(t.Context(), Frozen)
		if !errors.Is(err, cluster.ErrNoCapacity) || !errors.Is(received(), cluster.ErrNoCapacity) || cluster.CauseOf(err) != "" {
			t.Errorf("%s: the sender: %v; the receiver: %v", name, err, received())
		}
	}
}

func TestStalledPassCanBeCancelled(t *testing.T) {
	source, target := directories(t, t.TempDir())
	require.NoError(t, os.WriteFile(source+"/file", make([]byte, 2*segmentSize), 0o600))
	ctx, cancel := context.WithCancel(t.Context())
	s, _ := connect(t, source, target, Options{}, Options{Room: func(int64) error { cancel(); <-t.Context().Done(); return nil }})
	if _, err := s.Pass(ctx, Frozen); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
}

// playback is a connection that reads a recording, and discards what is written.
type playback struct {
	net.Conn
	io.Reader
}

func (p playback) Read(b []byte) (int, error)  { return p.Reader.Read(b) }
func (p playback) Write(b []byte) (int, error) { return len(b), nil }

func receiveBytes(t *testing.T, stream []byte, target string) error {
	conn, _ := net.Pipe()
	defer conn.Close()
	_, err := Receive(t.Context(), playback{conn, bytes.NewReader(stream)}, target, Options{})
	return err
}

// script encodes numbers and strings. A metadata stands for a file's, with the mode 0777.
func script(items ...any) []byte {
	var stream bytes.Buffer
	out := encoder{w: bufio.NewWriter(&stream)}
	for _, item := range items {
		switch item := item.(type) {
		case int:
			out.numbers(int64(item))
		case string:
			out.string(item)
		case metadata:
			_ = out.metadata(metadata{info: &unix.Stat_t{Mode: 0o777}})
		case []byte:
			out.write(item)
		}
	}
	_ = out.flush()
	return stream.Bytes()
}

func lastPassEnds() []byte { return script(opEnd, int(Frozen), 0, 0, 0, 0, "") }

func scriptedFile(name string, flags int) []byte {
	return script(opFile, name, flags, unix.S_IFREG, "", opData, 0, "data", opClose, 4, metadata{})
}

func scriptedLink(name string, flags int, to string) []byte {
	return script(opFile, name, flags, unix.S_IFLNK, to, opClose, 0, metadata{})
}

func TestCutStreamIsNeverComplete(t *testing.T) {
	require.Root(t)
	stream := script(opEnter, "d", scriptedFile("f", 0), opLeave, lastPassEnds())
	parent := t.TempDir()
	for size := range len(stream) {
		if err := receiveBytes(t, stream[:size], fmt.Sprint(parent, "/", size)); cluster.CauseOf(err) != cluster.CauseInterrupted {
			t.Errorf("after %d bytes: %v", size, err)
		}
	}
	require.NoError(t, receiveBytes(t, stream, parent+"/whole"))

	source, target := directories(t, t.TempDir())
	s, received := connect(t, source, target, Options{}, Options{})
	run(t, s, Early)
	s.conn.Close()
	if _, err := s.Pass(t.Context(), Frozen); cluster.CauseOf(err) != cluster.CauseInterrupted || cluster.CauseOf(received()) != cluster.CauseInterrupted {
		t.Errorf("between two passes, the sender: %v; the receiver: %v", err, received())
	}
}

// badStream would write outside its target, or exceed a bound, if the receiver trusted it. A valid
// one only replaces its own links.
type badStream struct {
	stream []byte
	want   error
}

func badStreams() map[string]badStream {
	const invalid, outside = "../outside/file", "../outside"
	return map[string]badStream{
		"parent":                {script(opEnter, "..", opEnter, "outside", opRemove, "file"), cluster.ErrInvalid},
		"path":                  {script(opRemove, invalid), cluster.ErrInvalid},
		"above the root":        {script(opLeave, opEnter, "outside", opRemove, "file"), cluster.ErrInvalid},
		"hard link to a path":   {script(scriptedFile("s", flagShared), opLink, "l", invalid), cluster.ErrInvalid},
		"patch of a link":       {script(scriptedLink("l", 0, invalid), scriptedFile("l", flagPatch)), cluster.ErrInvalid},
		"data in a link":        {script(opFile, "l", 0, unix.S_IFLNK, invalid, opData, 0, "data"), cluster.ErrInvalid},
		"device":                {script(opFile, "d", 0, unix.S_IFBLK, "", opClose, 0, metadata{}), cluster.ErrInvalid},
		"long data":             {script(opFile, "f", 0, unix.S_IFREG, "", opData, 0, 1<<40), cluster.ErrInvalid},
		"long name":             {script(opEnter, strings.Repeat("n", 256)), cluster.ErrInvalid},
		"depth":                 {bytes.Repeat(script(opEnter, "d"), maxDepth+1), cluster.ErrTooLarge},
		"directory over a link": {script(scriptedLink("l", 0, outside), opEnter, "l", opRemove, "file", opDirectory, metadata{}, opLeave), nil},
		"file over a link":      {script(scriptedLink("l", 0, invalid), scriptedFile("l", 0)), nil},
		"hard link to a link":   {script(scriptedLink("s", flagShared, invalid), opLink, "l", "s"), nil},
	}
}

// receiveBeside receives a stream next to a directory, which must stay as it is.
func receiveBeside(t *testing.T, stream []byte) error {
	require.Root(t)
	parent := t.TempDir()
	require.NoError(t, errors.Join(os.Mkdir(parent+"/outside", 0o700), os.WriteFile(parent+"/outside/file", []byte("outside"), 0o600)))
	before := describe(t, parent+"/outside")
	err := receiveBytes(t, stream, parent+"/files")
	if diff := cmp.Diff(before, describe(t, parent+"/outside")); diff != "" {
		t.Errorf("it wrote outside:\n%s", diff)
	}
	info, _ := statAt(unix.AT_FDCWD, parent+"/outside/file")
	if beside, _ := os.ReadDir(parent); len(beside) != 2 || info.Nlink != 1 {
		t.Errorf("it left %v, and the file outside has %d names", beside, info.Nlink)
	}
	return err
}

func TestReceiverDistrustsTheStream(t *testing.T) {
	for name, c := range badStreams() {
		t.Run(name, func(t *testing.T) {
			if err := receiveBeside(t, script(c.stream, lastPassEnds())); !errors.Is(err, c.want) {
				t.Errorf("got %v, want %v", err, c.want)
			}
		})
	}
}

func FuzzReceive(f *testing.F) {
	f.Add(script(opEnter, "d", scriptedFile("f", 0), scriptedFile("f", flagPatch), scriptedLink("l", 0, "../../outside"), opDirectory, metadata{}, opLeave))
	f.Fuzz(func(t *testing.T, stream []byte) { _ = receiveBeside(t, stream) })
}

func TestReceiverKeepsAnExistingTarget(t *testing.T) {
	target := t.TempDir()
	require.NoError(t, os.WriteFile(target+"/file", nil, 0o600))
	if err := receiveBytes(t, script(opRemove, "file", lastPassEnds()), target); !errors.Is(err, unix.ENOTEMPTY) {
		t.Errorf("got %v", err)
	}
}

func TestIndexSpills(t *testing.T) {
	for name, c := range map[string]struct {
		directory string
		spills    bool
	}{
		"to its disk":             {t.TempDir(), true},
		"to memory, without disk": {t.TempDir() + "/missing", false},
	} {
		x := newIndex(c.directory)
		defer x.close()
		x.inMemory = 1
		table, want, got := x.allocate(8), map[string]record{}, map[string]record{}
		for i := range 4000 {
			key := fmt.Sprint(strings.Repeat("k", i%250), i)
			want[key] = record{form: formOther, trusted: i%2 == 0, pass: uint32(i), version: version{1, 2, -3, int64(i)}}
			x.store(x.find(table, key, recordSize), want[key])
		}
		require.NoError(t, x.each(table, func(key string, at address) error {
			if x.find(table, key, recordSize) == at {
				got[key] = x.load(at)
			}
			return nil
		}))
		if !maps.Equal(got, want) || len(x.pages) < 3 || c.spills != (x.pages[1] == nil) {
			t.Errorf("%s: %d of %d records in %d pages", name, len(got), len(want), len(x.pages))
		}
	}
}
