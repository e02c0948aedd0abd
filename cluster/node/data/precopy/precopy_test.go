package precopy

//test:tier push

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/require"
)

// tick is above the kernel's longest tick, and replaces settle.
const tick = 12 * time.Millisecond

// age lets all ctimes become older than a tick.
func age() { time.Sleep(tick) }

// directories makes a source, and names a target, on a file system that has early passes.
func directories(t *testing.T, parent string) (source, target string) {
	t.Helper()
	require.Root(t)
	source, target = filepath.Join(parent, "source"), filepath.Join(parent, "files")
	require.NoError(t, os.Mkdir(source, 0o755))
	opened, err := os.Open(source)
	require.NoError(t, err)
	defer opened.Close()
	if !tracksWrites(opened) {
		t.Skip("the temporary directory is not on ext4, XFS or Btrfs")
	}
	return source, target
}

func open(t *testing.T, source, target string, options Options) *Copy {
	t.Helper()
	c, err := Open(source, target, options)
	require.NoError(t, err)
	c.settle = tick
	return c
}

type passer interface {
	Pass(context.Context, Mode) (Result, error)
}

func run(t *testing.T, c passer, mode Mode) Result {
	t.Helper()
	result, err := c.Pass(t.Context(), mode)
	require.NoError(t, err)
	return result
}

// describe lists all that a copy must keep, by path.
func describe(t *testing.T, root string) map[string]string {
	t.Helper()
	all, first := map[string]string{}, map[uint64]string{}
	require.NoError(t, filepath.Walk(root, func(name string, info fs.FileInfo, err error) error {
		if err != nil || info.Mode()&(fs.ModeSocket|fs.ModeDevice) != 0 {
			return err
		}
		path, stat := name[len(root):], info.Sys().(*syscall.Stat_t)
		if first[stat.Ino] == "" {
			first[stat.Ino] = path
		}
		link, _ := os.Readlink(name)
		text := fmt.Sprintf("%v %d:%d %d same as %q to %q", info.Mode(), stat.Uid, stat.Gid, info.ModTime().UnixNano(), first[stat.Ino], link)
		if info.Mode().IsRegular() {
			content, _ := os.ReadFile(name)
			text += fmt.Sprintf(" %.8x", sha256.Sum256(content))
		}
		buffer := make([]byte, 1024)
		size, err := unix.Llistxattr(name, buffer)
		for _, key := range slices.Sorted(strings.SplitSeq(string(buffer[:max(size, 0)]), "\x00")) {
			if size, err := unix.Lgetxattr(name, key, buffer); err == nil && key != stampName {
				text += fmt.Sprintf(" %s=%x", key, buffer[:size])
			}
		}
		all[path] = text
		return err
	}))
	return all
}

func wantSame(t *testing.T, source, target string) {
	t.Helper()
	if diff := cmp.Diff(describe(t, source), describe(t, target)); diff != "" {
		t.Fatalf("-source +copy:\n%s", diff)
	}
}

// acl gives user 7 all permissions (linux/posix_acl_xattr.h).
const acl = "\x02\x00\x00\x00" + "\x01\x00\x07\x00\xff\xff\xff\xff" + "\x02\x00\x07\x00\x07\x00\x00\x00" +
	"\x04\x00\x05\x00\xff\xff\xff\xff" + "\x10\x00\x07\x00\xff\xff\xff\xff" + "\x20\x00\x00\x00\xff\xff\xff\xff"

// fillWithEverything creates all kinds of files and metadata.
func fillWithEverything(t *testing.T, source string) {
	t.Helper()
	at := func(name string) string { return filepath.Join(source, name) }
	sparse, err := os.Create(at("sparse"))
	require.NoError(t, err)
	defer sparse.Close()
	_, err = sparse.WriteAt([]byte("middle"), 8<<20)
	require.NoError(t, errors.Join(err, sparse.Truncate(16<<20),
		os.MkdirAll(at("d/empty"), 0o700),
		os.WriteFile(at("d/plain"), nil, 0o640),
		os.WriteFile(at("d/\xff\n"), []byte("program"), 0o755),
		os.Chown(at("d/\xff\n"), 70000, 8),
		unix.Chmod(at("d/\xff\n"), 0o6751),
		unix.Setxattr(at("d/\xff\n"), "security.capability", []byte("\x00\x00\x00\x02\x00\x04"+strings.Repeat("\x00", 14)), 0),
		unix.Setxattr(at("d"), "system.posix_acl_default", []byte(acl), 0),
		unix.Setxattr(at("sparse"), "system.posix_acl_access", []byte(acl), 0),
		unix.Setxattr(source, "user.note", []byte("\x00\xfe"), 0),
		os.Link(at("d/\xff\n"), at("hard")),
		os.Symlink("/etc/\xfe", at("link")),
		os.Lchown(at("link"), 5, 6),
		unix.Lsetxattr(at("link"), "trusted.note", []byte("x"), 0),
		unix.Mkfifo(at("pipe"), 0o604),
		unix.Mknod(at("d/socket"), unix.S_IFSOCK|0o600, 0),
		os.Chtimes(at("d"), time.Unix(1, 2), time.Unix(3, 4)),
	))
}

func TestEverythingSurvives(t *testing.T) {
	source, target := directories(t, t.TempDir())
	fillWithEverything(t, source)
	age()
	c := open(t, source, target, Options{})
	run(t, c, Early)
	result := run(t, c, Frozen)
	require.NoError(t, c.Flush())
	wantSame(t, source, target)
	if want := (Result{Bytes: 16<<20 + 7, Skipped: 1, Example: "d/socket"}); result != want {
		t.Errorf("the last pass: %+v, want %+v", result, want)
	}
	// A new file must not inherit the ACL of its directory's copy.
	require.NoError(t, os.Chmod(source+"/d/plain", 0o600))
	c = open(t, source, target, Options{})
	if result := run(t, c, Frozen); result.Copied != fileWork {
		t.Errorf("an update for one file did the work %d", result.Copied)
	}
	require.NoError(t, c.Flush())
	wantSame(t, source, target)

	clone := filepath.Join(t.TempDir(), "files")
	_, err := Clone(t.Context(), target, clone, Options{})
	require.NoError(t, err)
	wantSame(t, source, clone)
	if info, err := statAt(unix.AT_FDCWD, clone+"/sparse"); err != nil || allocated(info) > 1<<20 {
		t.Errorf("the holes are filled: %+v, %v", info, err)
	}
	beside, _ := os.ReadDir(filepath.Dir(clone))
	if _, err := unix.Getxattr(clone+"/sparse", stampName, nil); err == nil || len(beside) != 1 {
		t.Errorf("a clone has a stamp, or leaves %v", beside)
	}
}

// mutate makes one change among few names. Most do not apply, and fail.
func mutate(r *rand.Rand, root *os.Root) {
	name := func() string {
		return filepath.Join([]string{"", "", "a", "b", "a/a", "b/a"}[r.IntN(6)], string(rune('a'+r.IntN(4))))
	}
	switch one := name(); r.IntN(9) {
	case 0, 1:
		root.WriteFile(one, fmt.Appendf(nil, "%04d", r.IntN(10000)), 0o644)
		root.Chtimes(one, time.Unix(1, 0), time.Unix(1, 0)) // neither size nor mtime shows it
	case 2, 3:
		root.Mkdir(one, 0o755)
	case 4:
		root.Rename(one, name())
	case 5:
		root.Link(one, name())
	case 6:
		root.RemoveAll(one)
	case 7:
		root.Lchown(one, r.IntN(3), 0)
	case 8:
		root.Symlink(name(), one)
	}
}

func TestRandomChangesDuringEarlyPasses(t *testing.T) {
	for seed := range uint64(4) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			source, target := directories(t, t.TempDir())
			root, err := os.OpenRoot(source)
			require.NoError(t, err)
			defer root.Close()
			r, frozen := rand.New(rand.NewPCG(seed, 0)), false
			change := func(n int) {
				for ; n > 0 && !frozen; n-- {
					mutate(r, root)
				}
			}
			c := open(t, source, target, Options{Room: func(int64) error { change(r.IntN(3)); return nil }})
			for range 40 {
				frozen = false
				for range r.IntN(3) {
					if change(r.IntN(20)); r.IntN(4) > 0 {
						age()
					}
					run(t, c, Early)
				}
				change(r.IntN(10))
				frozen = true
				run(t, c, Frozen)
				wantSame(t, source, target)
			}
		})
	}
}

func TestWriteToADirtyMappedPage(t *testing.T) {
	for name, parent := range map[string]func(testing.TB) string{"plain": testing.TB.TempDir, "reflinks": require.Reflinks} {
		t.Run(name, func(t *testing.T) {
			source, target := directories(t, parent(t))
			require.NoError(t, os.WriteFile(source+"/file", make([]byte, 4096), 0o600))
			file, err := os.OpenFile(source+"/file", os.O_RDWR, 0)
			require.NoError(t, err)
			defer file.Close()
			page, err := unix.Mmap(fd(file), 0, 4096, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
			require.NoError(t, err)
			defer unix.Munmap(page)
			c := open(t, source, target, Options{})
			for _, mode := range []Mode{Early, Frozen, Frozen, Early, Early, Frozen} {
				page[0]++
				age()
				run(t, c, mode)
				wantSame(t, source, target)
			}
		})
	}
}

func TestReflinksTakeNoRoom(t *testing.T) {
	source, target := directories(t, require.Reflinks(t))
	require.NoError(t, os.WriteFile(source+"/file", make([]byte, 1<<20), 0o600))
	var room int64
	_, err := Clone(t.Context(), source, target, Options{Room: func(bytes int64) error { room += bytes; return nil }})
	if wantSame(t, source, target); err != nil || room != 0 {
		t.Errorf("it took %d bytes: %v", room, err)
	}
}

func TestSwappedLinksLeadNowhere(t *testing.T) {
	source, target := directories(t, t.TempDir())
	outside := t.TempDir()
	require.NoError(t, errors.Join(os.WriteFile(outside+"/file", []byte("outside"), 0o600), os.Mkdir(source+"/d", 0o755),
		os.WriteFile(source+"/d/file", nil, 0o644), os.WriteFile(source+"/f", nil, 0o644),
		os.Symlink(outside, source+"/d.link"), os.Symlink(outside+"/file", source+"/f.link")))
	before := describe(t, outside)
	ctx, stop := context.WithCancel(t.Context())
	var swapping sync.WaitGroup
	defer swapping.Wait()
	defer stop()
	swapping.Go(func() {
		for ctx.Err() == nil {
			for _, name := range []string{source + "/d", source + "/f"} {
				unix.Renameat2(unix.AT_FDCWD, name, unix.AT_FDCWD, name+".link", unix.RENAME_EXCHANGE)
			}
		}
	})
	c := open(t, source, target, Options{})
	for range 300 {
		run(t, c, Live)
		require.NoError(t, filepath.Walk(target, func(name string, info fs.FileInfo, err error) error {
			if err == nil && info.Mode().IsRegular() && info.Size() > 0 {
				return fmt.Errorf("%s was copied from outside", name)
			}
			return err
		}))
	}
	if diff := cmp.Diff(before, describe(t, outside)); diff != "" {
		t.Errorf("the copy wrote outside:\n%s", diff)
	}
}

func TestLastPassNoticesChanges(t *testing.T) {
	for name, change := range map[string]func(source string) error{
		"write":    func(source string) error { return os.WriteFile(source+"/file", []byte("new"), 0) },
		"new name": func(source string) error { return os.Mkdir(source+"/new", 0o700) },
		"deletion": func(source string) error { return os.Rename(filepath.Dir(source), filepath.Dir(source)+".gone") },
	} {
		source, _ := directories(t, t.TempDir())
		require.NoError(t, os.WriteFile(source+"/file", []byte("old"), 0o600))
		age()
		_, err := Clone(t.Context(), source, t.TempDir()+"/files", Options{Report: func(int64) { require.NoError(t, change(source)) }})
		if !errors.Is(err, cluster.ErrConflict) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestUnflushedCopyIsNotTrusted(t *testing.T) {
	source, target := directories(t, t.TempDir())
	require.NoError(t, os.WriteFile(source+"/file", []byte("data"), 0o600))
	age()
	run(t, open(t, source, target, Options{}), Early)
	require.NoError(t, os.Truncate(target+"/file", 0)) // as after a loss of power
	run(t, open(t, source, target, Options{}), Frozen)
	wantSame(t, source, target)
}

func TestLongPathsAreCopiedOnce(t *testing.T) {
	source, target := directories(t, t.TempDir())
	root, err := os.OpenRoot(source)
	require.NoError(t, err)
	defer root.Close()
	deep := strings.Repeat(strings.Repeat("d", 255)+"/", 20) // longer than PATH_MAX
	require.NoError(t, errors.Join(root.MkdirAll(deep, 0o700), root.WriteFile(deep+"file", []byte("data"), 0o600)))
	age()
	c := open(t, source, target, Options{})
	run(t, c, Early)
	if result := run(t, c, Frozen); result != (Result{Bytes: 4}) {
		t.Errorf("the last pass: %+v", result)
	}
}

func TestDepthIsBounded(t *testing.T) {
	source, target := directories(t, t.TempDir())
	require.NoError(t, os.MkdirAll(source+strings.Repeat("/d", maxDepth+1), 0o700))
	if _, err := Clone(t.Context(), source, target, Options{}); !errors.Is(err, cluster.ErrTooLarge) || len(err.Error()) > 400 {
		t.Errorf("got %v", err)
	}
}

func TestNext(t *testing.T) {
	const large = 1 << 30
	for name, c := range map[string]struct {
		passes []Result
		again  bool
		after  time.Duration
	}{
		"first":         {nil, true, 0},
		"small":         {[]Result{{Bytes: large, Copied: 1 << 20}}, false, 0},
		"large":         {[]Result{{Copied: large}}, true, 0},
		"just written":  {[]Result{{Deferred: large}}, true, settle},
		"converging":    {[]Result{{Copied: large}, {Copied: large / 4}}, true, 0},
		"always busy":   {[]Result{{Deferred: large}, {Deferred: large}}, false, 0},
		"three at most": {[]Result{{Copied: large}, {Copied: large / 2}, {Copied: large / 4}}, false, 0},
	} {
		if again, after := Next(c.passes); again != c.again || after != c.after {
			t.Errorf("%s: %t after %s", name, again, after)
		}
	}
}
