package restic_test

//test:tier push

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/cluster/node/data/restic"
	"github.com/ciaocloud/ciao/cluster/node/data/restic/restictest"
	"github.com/ciaocloud/ciao/internal/require"
)

func open(t *testing.T, runner *restic.Runner, settings task.Repository) *restic.Repository {
	t.Helper()
	repository, err := runner.Open("tenant", settings)
	require.NoError(t, err)
	return repository
}

func random(size int) []byte {
	data := make([]byte, size)
	rand.Read(data)
	return data
}

// tree returns a directory with one file.
func tree(t *testing.T, content []byte) restic.Directory {
	d := restic.Directory{Source: t.TempDir(), Path: "/volumes/data/files"}
	require.NoError(t, os.WriteFile(d.Source+"/file", content, 0o640))
	return d
}

func stream(ctx context.Context, r *restic.Repository, data []byte) (restic.Saved, error) {
	return r.BackupStream(ctx, "disk.raw", int64(len(data)), nil, func(_ context.Context, w io.Writer) error {
		_, err := w.Write(data)
		return err
	}, nil)
}

func read(ctx context.Context, r *restic.Repository, id string, size int64) (data []byte, err error) {
	err = r.Read(ctx, id, "disk.raw", size, nil, func(_ context.Context, from io.Reader) error {
		data, err = io.ReadAll(from)
		return err
	})
	return data, err
}

// expect checks that an error has a cause, and is one short line without secrets.
func expect(t *testing.T, what string, err, cause error, secrets ...string) {
	t.Helper()
	if !errors.Is(err, cause) {
		t.Fatalf("%s: got %v, want %v", what, err, cause)
	}
	t.Logf("%s: %v", what, err)
	for _, secret := range append(secrets, "\n", restictest.Password) {
		if len(err.Error()) > 400 || strings.Contains(err.Error(), secret) {
			t.Errorf("%s: the error is too long, or contains %q: %v", what, secret, err)
		}
	}
}

// describe lists all that a restore must bring back.
func describe(t *testing.T, root string) string {
	var list strings.Builder
	require.NoError(t, filepath.Walk(root, func(name string, info fs.FileInfo, err error) error {
		if err != nil {
			return err
		}
		stat, attribute := info.Sys().(*syscall.Stat_t), make([]byte, 8)
		unix.Lgetxattr(name, "user.note", attribute)
		target, _ := os.Readlink(name)
		fmt.Fprintf(&list, "%q %v %d:%d %q %q", name[len(root):], info.Mode(), stat.Uid, stat.Gid, target, attribute)
		if info.Mode().IsRegular() {
			content, _ := os.ReadFile(name)
			fmt.Fprintf(&list, " %d %v %d %.8x", stat.Nlink, info.ModTime().UnixNano(), len(content), content)
		}
		list.WriteString("\n")
		return nil
	}))
	return list.String()
}

func TestDirectory(t *testing.T) {
	t.Parallel()
	settings := restictest.Directory(t)
	r, d := open(t, restictest.Runner(t), settings), tree(t, random(1<<20))
	in := func(name string) string { return filepath.Join(d.Source, name) }
	unix.Setxattr(in("file"), "user.note", []byte("kept"), 0) // if the file system has them
	require.NoError(t, errors.Join(
		os.Mkdir(in("sub"), 0o700), os.Link(in("file"), in("sub/link")), os.Symlink("/etc/passwd", in("out")), unix.Mkfifo(in("pipe"), 0o600),
		os.WriteFile(in("-odd\n\xff"), nil, 0), os.Lchown(in("out"), 5, 6), os.Chown(in(""), 999, 70), os.Chmod(in(""), 0o750|fs.ModeSetgid)))
	want := describe(t, d.Source)
	require.NoError(t, errors.Join(unix.Mknod(in("sub/*"), unix.S_IFCHR, int(unix.Mkdev(1, 3))), unix.Mknod(in("socket"), unix.S_IFSOCK, 0)))

	first, err := r.BackupDirectory(t.Context(), d, []string{"volume=data"}, nil)
	require.NoError(t, err)
	second, err := r.BackupDirectory(t.Context(), d, []string{"volume=data"}, nil)
	require.NoError(t, err)
	if len(second.ID) != 64 || second.Bytes != 2<<20 || first.Stored < 1<<20 || second.Stored > first.Stored/100 || len(second.Warnings) != 1 {
		t.Errorf("saved %+v and then %+v", first, second)
	}
	if snapshot := restictest.Run(t, settings.Address, "--no-lock", "cat", "snapshot", second.ID); !bytes.Contains(snapshot, []byte(first.ID)) {
		t.Errorf("the first snapshot is not the parent of %s", snapshot)
	}
	ours, bare := t.TempDir()+"/files", t.TempDir()
	require.NoError(t, r.Restore(t.Context(), second.ID, restic.Target{Path: ours, Bytes: second.Bytes}, nil))
	restictest.Run(t, settings.Address, "--no-lock", "restore", "latest", "--tag", "volume=data", "--target", bare)
	for _, root := range []string{ours, bare + "/files"} {
		if got := describe(t, root); got != want {
			t.Errorf("restored\n%s\nwant\n%s", got, want)
		}
	}
}

func TestSecurityAttributes(t *testing.T) {
	t.Parallel()
	runner, d := restictest.Runner(t), tree(t, random(1<<20))
	r, odd := open(t, runner, restictest.Directory(t)), d.Source+"/unknown blob:\nquota exceeded"
	require.NoError(t, errors.Join(os.WriteFile(odd, nil, 0o400), os.Link(d.Source+"/file", d.Source+"/link"), os.Symlink("file", d.Source+"/symlink"),
		unix.Mkfifo(d.Source+"/pipe", 0o600)))
	for _, name := range []string{d.Source, d.Source + "/file", odd} {
		require.NoError(t, unix.Setxattr(name, "security.NTACL", []byte("acl"), 0))
		if runner.Minor(t.Context()) >= 18 {
			unix.Setxattr(name, "user.note", []byte("kept"), 0) // if the file system has them
		}
	}
	saved, err := r.BackupDirectory(t.Context(), d, nil, nil)
	if err != nil || !strings.Contains(fmt.Sprint(saved.Warnings), "security.*") {
		t.Fatalf("saved %+v, %v", saved, err)
	}
	var warning string
	to := restic.Target{Path: t.TempDir() + "/files", Bytes: saved.Bytes, Warn: func(text string) { warning = text }}
	require.NoError(t, r.Restore(t.Context(), saved.ID, to, nil))
	if got, want := describe(t, to.Path), describe(t, d.Source); got != want {
		t.Errorf("restored\n%s\nwant\n%s", got, want)
	}
	if t.Log(warning); runner.Minor(t.Context()) >= 18 && !strings.Contains(warning, "security.NTACL") {
		t.Error("no warning names the attribute")
	}
}

func TestStream(t *testing.T) {
	t.Parallel()
	r, data := open(t, restictest.Runner(t), restictest.Directory(t)), random(3<<20)
	broken := errors.New("broken disk")
	_, err := r.BackupStream(t.Context(), "disk.raw", 1<<30, nil, func(_ context.Context, w io.Writer) error {
		w.Write(data)
		return broken
	}, nil)
	expect(t, "a stream that breaks", err, broken)
	saved, err := stream(t.Context(), r, data)
	require.NoError(t, err)
	if listing, err := r.Snapshots(t.Context()); err != nil || len(listing.Snapshots) != 1 || listing.Snapshots[0].ID != saved.ID {
		t.Errorf("listed %+v, %v, want only %s", listing, err, saved.ID)
	}
	if got, err := read(t.Context(), r, saved.ID, saved.Bytes); err != nil || !bytes.Equal(got, data) {
		t.Errorf("read %d bytes, %v", len(got), err)
	}
	for _, size := range []int64{1, saved.Bytes - 1, saved.Bytes + 1} {
		_, err := read(t.Context(), r, saved.ID, size)
		expect(t, "another size", err, restic.ErrDamaged)
	}
	expect(t, "a limit", r.Dump(t.Context(), saved.ID, "disk.raw", 1000, io.Discard), restic.ErrDamaged)
	_, err = r.BackupStream(t.Context(), "disk.raw", 2, nil, func(_ context.Context, w io.Writer) error {
		_, err := io.WriteString(w, "1")
		return err
	}, nil)
	expect(t, "a stream that ends early", err, restic.ErrIncomplete)
}

func TestInit(t *testing.T) {
	t.Parallel()
	runner, settings := restictest.Runner(t), restictest.Directory(t)
	if created, err := open(t, runner, settings).Init(t.Context()); created || err != nil {
		t.Errorf("an existing repository: %t, %v", created, err)
	}
	wrong := settings
	wrong.Access.Password = "hunter2"
	_, err := open(t, runner, wrong).Init(t.Context())
	expect(t, "another password", err, restic.ErrPassword, "hunter2")
	require.NoError(t, os.Remove(settings.Address+"/config"))
	_, err = open(t, runner, settings).Init(t.Context())
	expect(t, "half a repository", err, restic.ErrDamaged)

	mount := t.TempDir()
	settings.Address = mount + "/missing/repository"
	_, err = open(t, runner, settings).Init(t.Context())
	expect(t, "a missing parent", err, restic.ErrNoRepository)
	settings.Address = mount
	_, err = stream(t.Context(), open(t, runner, settings), []byte("data"))
	expect(t, "a missing mount", err, restic.ErrNoRepository)
	settings.Address, settings.ReadOnly = mount+"/new", true
	_, err = open(t, runner, settings).Init(t.Context())
	expect(t, "read-only", err, restic.ErrNoRepository)
	if left, _ := os.ReadDir(mount); len(left) > 0 {
		t.Errorf("created %v", left)
	}
	settings.ReadOnly = false
	if created, err := open(t, runner, settings).Init(t.Context()); !created || err != nil {
		t.Errorf("a new repository: %t, %v", created, err)
	}
	require.NoError(t, open(t, runner, settings).Ping(t.Context()))
}

func TestFullRepository(t *testing.T) {
	t.Parallel()
	runner, settings := restictest.Runner(t), restictest.Directory(t)
	var fill func(int64) func()
	settings.Address, fill = require.Disk(t, 2<<20)
	restictest.Initialize(t, settings.Address)
	r := open(t, runner, settings)
	saved, err := stream(t.Context(), r, []byte("earlier"))
	require.NoError(t, err)
	_, err = r.BackupDirectory(t.Context(), tree(t, random(3<<20)), nil, nil)
	expect(t, "too much", err, restic.ErrFull)
	defer fill(0)()
	_, err = stream(t.Context(), r, []byte("later"))
	expect(t, "no room for a lock", err, restic.ErrFull)
	settings.ReadOnly = true
	r = open(t, runner, settings)
	if got, err := read(t.Context(), r, saved.ID, saved.Bytes); string(got) != "earlier" || err != nil {
		t.Errorf("the earlier backup has %q, %v", got, err)
	}
	expect(t, "read-only", r.Forget(t.Context(), []string{saved.ID}), cluster.ErrConflict)
}

func TestFullRepositoryCanBePurged(t *testing.T) {
	require.Slow(t)
	runner, settings := restictest.Runner(t), restictest.Directory(t)
	var fill func(int64) func()
	settings.Address, fill = require.Disk(t, 8<<20)
	restictest.Initialize(t, settings.Address)
	r, data := open(t, runner, settings), random(1<<20)
	backUp := func(d restic.Directory) string {
		saved, err := r.BackupDirectory(t.Context(), d, nil, nil)
		require.NoError(t, err)
		return saved.ID
	}
	mixed := tree(t, data) // its packs stay partly in use, and there is no room to repack them
	for k := range 8 {
		require.NoError(t, os.WriteFile(fmt.Sprint(mixed.Source, "/", k), random(128<<10), 0o600))
	}
	old := []string{backUp(mixed), backUp(tree(t, random(2<<20)))}
	backUp(tree(t, data))
	defer fill(0)()
	if _, err := stream(t.Context(), r, data); !strings.Contains(fmt.Sprint(err), "add space, or delete backups") {
		t.Errorf("with a reserve: %v", err)
	}
	require.NoError(t, r.Forget(t.Context(), old))
	require.NoError(t, r.Prune(t.Context()))
	backUp(tree(t, random(1<<20)))
	require.NoError(t, r.Check(t.Context(), 100))
}

func TestDamage(t *testing.T) {
	t.Parallel()
	for name, damage := range map[string]func(pack string, content []byte) error{
		"flipped":   func(pack string, content []byte) error { content[1000]++; return os.WriteFile(pack, content, 0o600) },
		"truncated": func(pack string, _ []byte) error { return os.Truncate(pack, 1000) },
		"missing":   func(pack string, _ []byte) error { return os.Remove(pack) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			settings, content := restictest.Directory(t), random(100<<10)
			r := open(t, restictest.Runner(t), settings)
			files, err := r.BackupDirectory(t.Context(), tree(t, content), nil, nil)
			require.NoError(t, err)
			disk, err := stream(t.Context(), r, content)
			require.NoError(t, err)
			packs, _ := filepath.Glob(settings.Address + "/data/*/*")
			for _, pack := range packs {
				if data, _ := os.ReadFile(pack); len(data) > len(content) {
					require.NoError(t, damage(pack, data))
				}
			}
			target := t.TempDir()
			expect(t, "restore", r.Restore(t.Context(), files.ID, restic.Target{Path: target + "/files", Bytes: files.Bytes}, nil), restic.ErrDamaged)
			if left, _ := os.ReadDir(target); len(left) > 0 {
				t.Errorf("left %v", left)
			}
			_, err = read(t.Context(), r, disk.ID, disk.Bytes)
			expect(t, "read", err, restic.ErrDamaged)
			expect(t, "check", r.Check(t.Context(), 100), restic.ErrDamaged)
		})
	}
}

func TestUnreadableSnapshot(t *testing.T) {
	t.Parallel()
	settings := restictest.Directory(t)
	saved, err := stream(t.Context(), open(t, restictest.Runner(t), settings), []byte("data"))
	require.NoError(t, errors.Join(err, os.WriteFile(settings.Address+"/snapshots/"+saved.ID, random(100), 0o600)))
	listing, err := open(t, restictest.Runner(t), settings).Snapshots(t.Context())
	if err != nil || listing.Unreadable != 1 || len(listing.Snapshots) != 0 {
		t.Errorf("listed %+v, %v", listing, err)
	}
}

// restic exits with 3, and has saved a snapshot without the file.
func TestUnreadableFile(t *testing.T) {
	t.Parallel()
	r, d := open(t, restictest.Runner(t), restictest.Directory(t)), tree(t, nil)
	root, err := os.OpenRoot(d.Source)
	require.NoError(t, err)
	defer root.Close()
	deep := strings.Repeat(strings.Repeat("d", 199)+"/", 20)
	require.NoError(t, errors.Join(root.MkdirAll(deep, 0o700), root.WriteFile(deep+strings.Repeat("f", 200), nil, 0o600)))
	for _, d.Live = range []bool{false, true} {
		_, err = r.BackupDirectory(t.Context(), d, nil, nil)
		expect(t, "a path that is too long", err, restic.ErrIncomplete)
	}
}

func TestRestoreRefusesForeignContent(t *testing.T) {
	t.Parallel()
	settings := restictest.Directory(t)
	r := open(t, restictest.Runner(t), settings)
	save := func(create func(files string) error) string {
		command := restictest.Command(t, settings.Address, "backup", "--json", "--quiet", "files")
		command.Dir = t.TempDir()
		require.NoError(t, create(command.Dir+"/files"))
		output, err := command.Output()
		require.NoError(t, err)
		_, id, _ := strings.Cut(string(output), `"snapshot_id":"`)
		return id[:8]
	}
	with := func(create func(name string) error) string {
		return save(func(files string) error { return errors.Join(os.Mkdir(files, 0o755), create(files+"/entry")) })
	}
	ten := with(func(name string) error { return os.WriteFile(name, make([]byte, 10), 0o600) })
	for name, c := range map[string]struct {
		id    string
		bytes int64
		want  error
	}{
		"more bytes":  {ten, 9, restic.ErrDamaged},
		"fewer bytes": {ten, 11, restic.ErrDamaged},
		"a link":      {save(func(files string) error { return os.Symlink(t.TempDir(), files) }), 0, restic.ErrDamaged},
		"a device":    {with(func(name string) error { return unix.Mknod(name, unix.S_IFCHR, int(unix.Mkdev(1, 3))) }), 0, restic.ErrDamaged},
		"an option":   {"--help", 0, restic.ErrDamaged},
		"no snapshot": {strings.Repeat("0", 64), 0, restic.ErrNoSnapshot},
	} {
		target := t.TempDir()
		expect(t, name, r.Restore(t.Context(), c.id, restic.Target{Path: target + "/files", Bytes: c.bytes}, nil), c.want)
		if left, _ := os.ReadDir(target); len(left) > 0 {
			t.Errorf("%s: left %v", name, left)
		}
	}
}

func TestRestoreOnFullDisk(t *testing.T) {
	t.Parallel()
	r := open(t, restictest.Runner(t), restictest.Directory(t))
	saved, err := r.BackupDirectory(t.Context(), tree(t, random(2<<20)), nil, nil)
	require.NoError(t, err)
	small, _ := require.Disk(t, 1<<20)
	err = r.Restore(t.Context(), saved.ID, restic.Target{Path: small + "/files", Bytes: saved.Bytes}, nil)
	if expect(t, "a full node", err, cluster.ErrNoCapacity); errors.Is(err, restic.ErrFull) {
		t.Errorf("it blames the repository: %v", err)
	}
}

func TestCachesAreSeparateAndDispensable(t *testing.T) {
	t.Parallel()
	config, settings := restictest.Config(t), restictest.Directory(t)
	runner := restic.New(config)
	caches := func() int { found, _ := os.ReadDir(config.Directory + "/cache"); return len(found) }
	for _, tenant := range []string{"a", "b"} {
		r, err := runner.Open(tenant, settings)
		require.NoError(t, errors.Join(err, r.Ping(t.Context())))
	}
	if runner.Tidy(false); caches() != 2 {
		t.Errorf("two tenants have %d caches", caches())
	}
	huge, _ := filepath.Glob(config.Directory + "/cache/*")
	require.NoError(t, errors.Join(os.WriteFile(huge[0]+"/pack", nil, 0o600), os.Truncate(huge[0]+"/pack", 5<<30)))
	runner.Tidy(false)
	if _, err := os.Stat(huge[0]); err == nil {
		t.Error("a cache exceeds the bound")
	}
	if runner.Tidy(true); caches() != 0 {
		t.Errorf("%d caches are left", caches())
	}
}
