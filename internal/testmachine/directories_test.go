package main

import (
	"os/exec"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/internal/require"
)

// TestDirectoriesAreNotShared makes a temporary directory the host, and removes its cluster while a
// machine runs.
func TestDirectoriesAreNotShared(t *testing.T) {
	require.Root(t)
	root, dir := t.TempDir(), t.TempDir()
	shell := func(where, script string) {
		if out, err := exec.Command("sh", "-exc", `cd "$0"; `+script, root).CombinedOutput(); err != nil {
			t.Errorf("%s: %v\n%s", where, err, out)
		}
	}
	shell("host", `mkdir -p etc/ciao etc/systemd/system run tmp var/log var/lib/ciao var/lib/dpkg
		touch etc/ciao/cluster.yaml etc/systemd/system/ciao-underlay.service var/lib/ciao/host var/lib/dpkg/status
		echo host > etc/hosts; install -m 640 -g 42 /dev/null etc/private
		echo nameserver > run/resolv.conf; ln -s ../run/resolv.conf etc/resolv.conf`)

	started, cleaned, ended := make(chan struct{}), make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		runtime.LockOSThread() // the thread ends with the goroutine, and so does its namespace
		err := unix.Unshare(unix.CLONE_NEWNS)
		if err == nil {
			err = unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, "")
		}
		if err == nil {
			err = ownDirectories(root, dir, nil)
		}
		if err != nil {
			t.Error(err)
			close(started)
			return
		}
		shell("new machine", `test ! -e etc/ciao; test ! -e etc/systemd/system/ciao-underlay.service; test ! -e var/lib/ciao/host
			test -e var/lib/dpkg/status; grep host etc/hosts; grep nameserver etc/resolv.conf; test "$(stat -c %a.%g etc/private)" = 640.42
			touch var/lib/ciao/machine etc/machine; echo machine > etc/hosts; test ! -e `+dir+`/var/lib/dpkg/status`)
		close(started)
		<-cleaned
		shell("machine after the host's cleanup", `test -e var/lib/ciao/machine; test ! -e var/lib/ciao/new; test ! -e etc/new`)
	}()
	<-started
	shell("host", `test ! -e var/lib/ciao/machine; test ! -e var/lib/docker; test ! -e etc/machine; grep host etc/hosts
		rm -r var/lib/ciao; mkdir var/lib/ciao; touch var/lib/ciao/new etc/new`)
	close(cleaned)
	<-ended
}
