package worker

import (
	"archive/tar"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/uuid"
	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/filecopy"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/cluster/node/data/restic/restictest"
	"github.com/ciaocloud/ciao/internal/require"
)

// plantedOwner is the owner of planted files, which is never root.
var plantedOwner = cmp.Or(os.Getuid(), 77)

// plant creates FILE=TEXT, LINK>TARGET and PIPE in a directory.
func plant(t *testing.T, directory, entries string) {
	for entry := range strings.FieldsSeq(entries) {
		name, text, regular := strings.Cut(entry, "=")
		name, target, link := strings.Cut(name, ">")
		name = filepath.Join(directory, name)
		require.NoError(t, os.MkdirAll(filepath.Dir(name), 0o755))
		switch {
		case regular:
			require.NoError(t, os.WriteFile(name, []byte(text), 0o600))
			require.NoError(t, os.Chown(name, plantedOwner, -1))
		case link:
			require.NoError(t, os.Symlink(target, name))
		default:
			require.NoError(t, unix.Mkfifo(name, 0o600))
		}
	}
}

// planted describes an archive in the notation of plant.
func planted(t *testing.T, archive io.Reader) (entries []string, err error) {
	tree, err := filecopy.Open(archive, false, nil)
	if err != nil {
		return nil, err
	}
	err = tree.Rewrite(io.Discard, func(h *tar.Header) (bool, error) {
		text, err := io.ReadAll(tree)
		entries = append(entries, h.Name+map[byte]string{tar.TypeDir: "/", tar.TypeReg: "=", tar.TypeSymlink: ">"}[h.Typeflag]+h.Linkname+string(text))
		if h.Typeflag == tar.TypeReg && (h.Mode != 0o600 || h.Uid != plantedOwner || !filecopy.HasSavedOwner(h)) {
			t.Errorf("%s has the mode %o, the owner %d, and the records %q", h.Name, h.Mode, h.Uid, h.PAXRecords)
		}
		return false, err
	})
	return entries, err
}

func (n *captureNode) readFiles(tenant string, request task.Files) (task.Result, error) {
	return n.worker.Run(n.t.Context(), n, task.Request{Tenant: tenant, Files: &request}, nil)
}

func mountsOfParts(parts []cluster.Part) []task.Mount {
	return []task.Mount{
		{Path: "/srv/data", Part: parts[0].ID},
		{Path: "/srv/data/app/log", Part: parts[1].ID},
		{Path: "/srv/etc/conf", Part: parts[0].ID, Subpath: "app/conf"},
		{Path: "/srv/linked", Part: parts[0].ID, Subpath: "node/inner"},
	}
}

func (n *captureNode) filesOfSnapshot() task.Files {
	id := uuid.NewString()
	result, err := n.job("").snapshot(n.t.Context(), task.Snapshot{ID: id, Capture: n.what})
	require.NoError(n.t, err)
	return task.Files{Snapshot: id, Mounts: mountsOfParts(result.Parts)}
}

func (n backupNode) filesOfBackup() task.Files {
	result, err := n.backUp(uuid.NewString())
	require.NoError(n.t, err)
	return task.Files{Repository: &n.repository, Mounts: mountsOfParts(result.Parts)}
}

func TestFilesOfASnapshot(t *testing.T) {
	t.Parallel()
	n := newCaptureNode(t, t.TempDir())
	testFiles(t, n, n.filesOfSnapshot)
}

func TestFilesOfABackup(t *testing.T) {
	require.Slow(t)
	t.Parallel()
	n := newBackupNode(t, t.TempDir())
	testFiles(t, n.captureNode, n.filesOfBackup)
	n.wantNoCopies()
}

// testFiles is the contract that snapshots and backups share.
func testFiles(t *testing.T, n *captureNode, take func() task.Files) {
	node, large := t.TempDir(), strings.Repeat("x", 9<<20)
	plant(t, node, "inner/private=node")
	plant(t, n.places[0], "app/conf/a=1 app/conf/pipe app/pipe app/log/covered=1 app/link>conf/a odd/[a]*=2 odd/a=3 odd/\xfd=4 odd/\xfe=5 odd/\xff= "+
		"current>app/conf logs>/srv/data/app/log back>current/../link node>"+node+" up>"+strings.Repeat("../", 30)+node+" large="+large)
	plant(t, n.places[1], "today=6 loop>loop")
	stored := take()
	for command, want := range map[string]string{
		"cp /srv/data/app/conf/a": "a=1",
		"cp srv/data/odd/[a]*":    "[a]*=2",
		"cp /srv/data/large":      "large=" + large,
		"cp /srv/data/odd/.":      "./ [a]*=2 a=3 \xfd=4 \xfe=5 \xff=",
		"cp /srv/data/app/link":   "link>conf/a",
		"cp-L /srv/data/app/link": "link=1",
		"cp /srv/data/current/a":  "a=1",
		"cp /srv/data/logs/today": "today=6",
		"cp /srv/etc":             `etc/ etc/conf/ etc/conf/a=1 skipped the special file "etc/conf/pipe"`,
		"cp /srv/data/app": "app/ app/conf/ app/conf/a=1 app/link>conf/a app/log/ app/log/loop>loop app/log/today=6 " +
			`skipped the special file "app/conf/pipe" skipped the special file "app/pipe"`,

		"ls ":                   "/srv: data directory, etc directory, /srv: linked directory,",
		"ls /srv/data/app":      "/srv/data/app: conf directory, link link, /srv/data/app: log directory, pipe special,",
		"ls /srv/data/app/link": "/srv/data/app/conf: a file,",
		"ls /srv/data/odd":      "/srv/data/odd: [a]* file, a file, /srv/data/odd: \ufffd file, \ufffd file, /srv/data/odd: \ufffd file,",

		"cp /srv/data/app/pipe":           "error: is a device, pipe or socket",
		"cp /srv/data/odd/a/":             "error: is not a directory",
		"cp /srv/data/odd/a/b":            "error: is not in this copy; list",
		"cp /srv/data/app/log/covered":    "error: is not in this copy; list",
		"cp-L /srv/data/app/log/loop":     "error: too many symbolic links",
		"cp-L /srv/data/back":             "error: indirect target",
		"cp /srv/data/node/inner/private": "error: which is not in this copy; it has only /srv/data, ",
		"ls /srv/data/up":                 "error: which is not in this copy",
		"cp /srv/linked/private":          "error: is not in this copy",
		"cp /srv/data/../../.." + node:    "error: is not in this copy",
	} {
		got, err := n.runFiles(stored, command)
		if refusal, refused := strings.CutPrefix(want, "error: "); refused != (err != nil) || refused && !strings.Contains(err.Error(), refusal) || !refused && got != want {
			t.Errorf("%s: %.300q, %v; want %.300q", command, got, err, want)
		}
	}
}

// runFiles runs "cp PATH", "cp-L PATH", or "ls PATH" with pages of two entries.
func (n *captureNode) runFiles(request task.Files, command string) (string, error) {
	var archive bytes.Buffer
	var words []string
	verb, source, _ := strings.Cut(command, " ")
	request.Path, request.FollowLink, request.Archive = source, verb == "cp-L", &archive
	for verb == "ls" {
		request.Limit = 2
		result, err := n.readFiles("", request)
		words = append(words, result.Files.Directory+":")
		for _, entry := range result.Files.Items {
			words = append(words, fmt.Sprintf("%s %s,", entry.Name, entry.Type))
		}
		if request.After = result.Files.Next; request.After == "" {
			return strings.Join(words, " "), err
		}
	}
	result, err := n.readFiles("", request)
	words, incomplete := planted(n.t, &archive)
	if (err == nil) != (incomplete == nil) {
		n.t.Errorf("%s ends with %v, and its archive with %v", command, err, incomplete)
	}
	return strings.Join(slices.Concat(words, result.Warnings), " "), err
}

// interrupter calls a function before its first write.
type interrupter struct {
	written bytes.Buffer
	first   func()
}

func (w *interrupter) Write(data []byte) (int, error) {
	if w.written.Len() == 0 {
		w.first()
	}
	return w.written.Write(data)
}

func TestFilesOfASnapshotThatIsDeletedMeanwhile(t *testing.T) {
	t.Parallel()
	n := newCaptureNode(t, t.TempDir())
	plant(t, n.places[1], "a="+strings.Repeat("x", 1<<16)+" b=1")
	request := n.filesOfSnapshot()
	archive := &interrupter{first: func() {
		require.NoError(t, n.job("").deleteSnapshot(t.Context(), task.DeleteSnapshot{ID: request.Snapshot}))
	}}
	request.Path, request.Archive = "/srv/data/app/log", archive
	if _, err := n.readFiles("other", request); !errors.Is(err, cluster.ErrPermission) {
		t.Errorf("another tenant: %v", err)
	}
	_, err := n.readFiles("", request)
	if _, incomplete := planted(t, &archive.written); !errors.Is(err, errSnapshotGone) || incomplete == nil {
		t.Errorf("the copy ends with %v, and its archive with %v", err, incomplete)
	}
}

func TestFilesOfABackupDuringOtherWork(t *testing.T) {
	require.Slow(t)
	t.Parallel()
	n := newBackupNode(t, t.TempDir())
	plant(t, n.places[1], "a=1 b="+strings.Repeat("x", 1<<20))
	request := n.filesOfBackup()
	for source, restored := range map[string]int{"/srv/data/app/log/a": 1, "/srv/data/app/log": 0} {
		request.Path, request.Archive = source, &interrupter{first: func() {
			if got := n.count(n.directory + "/.new-*/*/files/*"); got != restored {
				t.Errorf("%s: %d files are on the node's disk, want %d", source, got, restored)
			}
			n.filesOfBackup()
			n.maintain(task.Maintain{Prune: true})
		}}
		_, err := n.readFiles("", request)
		require.NoError(t, err)
	}
}

// restic 0.14 exits with 0 in both cases.
func TestFilesOfABackupThatLacksData(t *testing.T) {
	require.Slow(t)
	t.Parallel()
	n := newBackupNode(t, t.TempDir())
	plant(t, n.places[1], "old/a=1")
	n.filesOfBackup()
	indexes, _ := filepath.Glob(n.repository.Address + "/index/*")
	plant(t, n.places[1], "new=2")
	request := n.filesOfBackup()
	for _, index := range indexes {
		require.NoError(t, os.Remove(index))
	}
	if got, err := n.runFiles(request, "cp /srv/data/app/log"); err == nil {
		t.Errorf("copied %q without the directory old", got)
	}
	if got, err := n.runFiles(request, "cp /srv/data/app/log/new"); got != "new=2" {
		t.Errorf("the intact file is %q, %v", got, err)
	}
	restictest.Run(t, n.repository.Address, "forget", request.Mounts[1].Part)
	if got, err := n.runFiles(request, "ls /srv/data/app/log"); err == nil || strings.Contains(err.Error(), "not in this copy") {
		t.Errorf("a forgotten backup has %q, %v", got, err)
	}
}

func TestTenantsShareTheReadersOfANode(t *testing.T) {
	t.Parallel()
	n := newCaptureNode(t, t.TempDir())
	plant(t, n.places[1], "a="+strings.Repeat("x", 1<<17))
	request, r := n.filesOfSnapshot(), &n.worker.readers
	admit := func(tenant string, want error) {
		t.Helper()
		if _, _, err := r.admit(t.Context(), tenant); !errors.Is(err, want) || len(r.running) > maxReaders {
			t.Fatalf("tenant %q: got %v with %d readers, want %v", tenant, err, len(r.running), want)
		}
	}
	archive := &interrupter{first: func() { // while the copy is stalled
		for k := 1; k < maxReaders; k++ {
			admit(strings.Repeat("a", k/maxReadersOfTenant), nil)
		}
		admit("a", cluster.ErrOverQuota)
		admit("fifth", nil)
		admit("fifth", cluster.ErrUnavailable)
	}}
	request.Path, request.Archive = "/srv/data/app/log", archive
	_, err := n.readFiles("", request)
	if _, incomplete := planted(t, &archive.written); !errors.Is(err, errPreempted) || incomplete == nil {
		t.Errorf("the copy ends with %v, and its archive with %v", err, incomplete)
	}
	for k := 5; k < maxReaders; k++ { // until each tenant has one
		admit(fmt.Sprint(k), nil)
	}
	admit("last", cluster.ErrUnavailable)
	r.running[0].began = r.running[0].began.Add(-readerGrace)
	admit("last", nil)
}
