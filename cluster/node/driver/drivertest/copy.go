package drivertest

import (
	"archive/tar"
	"bytes"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/filecopy"
	"github.com/ciaocloud/ciao/cluster/node/driver"
)

// archiveOf makes an archive. A name with a slash at its end is a directory, NAME>TARGET is a link,
// and a file holds its name many times.
func archiveOf(names ...string) []byte {
	var archive bytes.Buffer
	out := tar.NewWriter(&archive)
	for _, name := range names {
		h, content := &tar.Header{Name: name, Mode: 0o4700, Uid: 77}, ""
		if link, target, found := strings.Cut(name, ">"); found {
			h.Typeflag, h.Name, h.Linkname = tar.TypeSymlink, link, target
		} else if !strings.HasSuffix(name, "/") {
			content = strings.Repeat(name+"\n", 1000)
		}
		h.Size = int64(len(content))
		_ = out.WriteHeader(h) // a buffer takes everything
		_, _ = io.WriteString(out, content)
	}
	_ = out.Close()
	return archive.Bytes()
}

func copyFiles(s *suite) {
	copier, ok := s.Driver.(driver.Copier)
	s.needs(s.Shell && ok, "a shell, and files that can be copied")
	instance := shell(s.instance(), "cd /var/tmp 2>/dev/null || cd /tmp; echo $PWD ready"+forever)
	instance.Spec.User = "1234"
	s.run(instance)
	s.says(instance, "ready")
	onDisk, scratch := strings.Fields(s.printed(instance))[0], s.TempDir()
	in := func(path string, archive []byte) error {
		return copier.CopyIn(s.ctx, instance.ID, driver.Copy{Path: path, Scratch: scratch}, bytes.NewReader(archive))
	}
	out := func(path string) (names string, err error) {
		var archive bytes.Buffer
		err = copier.CopyOut(s.ctx, instance.ID, driver.Copy{Path: path, Scratch: scratch, Skipped: func(string) {}}, &archive)
		for entries := tar.NewReader(&archive); ; {
			h, end := entries.Next()
			if end != nil {
				return strings.TrimSpace(names), err
			}
			names += h.Name + " "
		}
	}
	s.must("copy a directory", in(onDisk, archiveOf("in/")))
	s.must("copy a link", in("/tmp", archiveOf("link>"+onDisk+"/in")))
	s.must("copy through an absolute link", in("/tmp/link", archiveOf("tree/", "tree/a")))
	s.must("copy under a new name", in("/tmp/link/b", archiveOf("file")))
	s.must("copy into a directory of root", in(onDisk, archiveOf("./", "c")))
	s.refused("copy half a file", in("/tmp/link/b", archiveOf("other")[:2000]), cluster.ErrInvalid)
	overFile := in("/tmp/link/b", archiveOf("tree/"))
	if s.refused("copy a directory over a file", overFile, cluster.ErrInvalid); cluster.CauseOf(overFile) != cluster.CauseInTheWay {
		s.Errorf("%v has the cause %q", overFile, cluster.CauseOf(overFile))
	}
	s.refused("copy below a file", in("/tmp/link/b/c", archiveOf("file")), cluster.ErrNotFound)
	s.refused("copy into a missing directory", in("/tmp/missing/", archiveOf("file")), cluster.ErrNotFound)
	var seen bytes.Buffer
	e := execution("cd " + onDisk + "/in; ls -A; uniq b; stat -c %u ..; stat -c '%u %a' tree/a; echo >tree/new")
	e.Stdout, e.Stderr = &seen, &seen
	_, err := s.Driver.(driver.Executor).Exec(s.ctx, instance.ID, e)
	if want := "b\ntree\nfile\n0\n1234 700\n"; err != nil || seen.String() != want {
		s.Errorf("the instance sees %q, %v; want %q", &seen, err, want)
	}
	for path, want := range map[string]string{"/tmp/link": "link", "/tmp/link/tree/.": "./ a new"} {
		if got, err := out(path); err != nil || got != want {
			s.Errorf("%s has %q, %v; want %q", path, got, err, want)
		}
	}
	if instance.Kind == cluster.KindProcess {
		links, err := out("/proc/sys/net/ipv4/neigh/.")
		if err != nil || !strings.Contains(links, "eth0/") || strings.Count(links, "/ ") != len([]string{".", "eth0", "lo"}) {
			s.Errorf("the copy does not see the instance's links, but %.200q: %v", links, err)
		}
	}
	if instance.Kind == cluster.KindContainer {
		var saved bytes.Buffer
		snapshot := filecopy.Mounts{"/saved": {Volume: filecopy.Directory(s.TempDir()), Root: "/"}}
		s.must("read a snapshot", snapshot.Pack(s.ctx, &saved, "/saved", false, nil))
		s.must("copy from a snapshot", in(onDisk, saved.Bytes()))
		seen.Reset()
		e = execution("stat -c %u " + onDisk + "/saved")
		e.Stdout, e.Stderr = &seen, &seen
		if _, err = s.Driver.(driver.Executor).Exec(s.ctx, instance.ID, e); err != nil || seen.String() != fmt.Sprintln(os.Getuid()) {
			s.Errorf("a directory from a snapshot has the owner %q, %v; want its saved one", &seen, err)
		}
		s.refused("copy into a tmpfs", in("/dev/shm/", archiveOf("file")), cluster.ErrInvalid)
		s.refused("copy into a tmpfs from above", in("/", archiveOf("dev/", "dev/shm/", "dev/shm/file")), cluster.ErrInvalid)
		_, err = out("/dev/shm")
		s.refused("copy from a tmpfs", err, cluster.ErrInvalid)
	}
	_, err = out("/tmp/missing")
	s.refused("copy a missing file", err, cluster.ErrNotFound)
	s.stop(instance)
	if got, err := out(onDisk + "/in/tree"); err != nil || got != "tree/ tree/a tree/new" {
		s.Errorf("the stopped instance has %q, %v", got, err)
	}
}

// timedLogs checks that lines have their own times, and keep them.
func timedLogs(s *suite) {
	logger, ok := s.Driver.(driver.TimedLogger)
	s.needs(s.Shell && ok, "a shell whose output is kept")
	instance := shell(s.instance(), "echo begun; until [ -e /answer ]; do sleep 0.1; done; echo ended")
	s.run(instance)
	var answered time.Time
	read := func(q driver.LogQuery) map[string]time.Time {
		times := map[string]time.Time{}
		s.must("timed logs", logger.TimedLogs(s.ctx, instance.ID, q, func(chunks []driver.LogChunk) (err error) {
			for _, chunk := range chunks {
				if len(chunk.Text) > 0 {
					times[string(chunk.Text)] = chunk.Time
				}
			}
			if len(times) > 0 && answered.IsZero() {
				answered = time.Now()
				_, err = s.Driver.(driver.Executor).Exec(s.ctx, instance.ID, execution("echo >/answer"))
			}
			return err
		}))
		return times
	}
	followed := read(driver.LogQuery{Lines: -1, Follow: true})
	if begun, ended := followed["begun\n"], followed["ended\n"]; len(followed) != 2 || !begun.Before(answered) || !ended.After(begun) {
		s.Errorf("followed %v; the answer came at %v", followed, answered)
	}
	if last := read(driver.LogQuery{Lines: 1}); len(last) != 1 || !last["ended\n"].Equal(followed["ended\n"]) {
		s.Errorf("the last line is %v, and was %v", last, followed)
	}
}
