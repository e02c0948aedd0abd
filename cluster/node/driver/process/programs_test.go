package process_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/storage"
	"github.com/ciaocloud/ciao/internal/require"
)

// scripted is an instance that runs a script as root in an image of busybox and more files.
func (n *node) scripted(t *testing.T, files map[string]string, script string) driver.Instance {
	t.Helper()
	require.Command(t, "busybox")
	busybox, err := os.ReadFile("/bin/busybox")
	require.NoError(t, err)
	files["bin/busybox"] = string(busybox)
	for _, applet := range []string{"sh", "cat", "ls", "stat", "head"} {
		files["bin/"+applet] = "-> busybox"
	}
	instance := n.instance(t, "sh", "-c", "exec 2>&1; "+script)
	instance.Spec.Image, instance.Image = "tools", image(t, files)
	instance.Spec.User, instance.Spec.Privileged, instance.Privileged = "0", true, true
	return instance
}

// runs starts an instance and checks what this run prints.
func (n *node) runs(t *testing.T, instance driver.Instance, want string) {
	t.Helper()
	require.NoError(t, n.driver.Create(t.Context(), instance, nil))
	before := n.said(t, instance.ID)
	require.NoError(t, n.driver.Start(t.Context(), instance.ID))
	n.becomes(t, instance.ID, driver.Ended)
	if got := strings.TrimPrefix(n.said(t, instance.ID), before); got != want {
		t.Errorf("it printed %q, want %q", got, want)
	}
}

func volume(t *testing.T, target string) driver.Volume {
	directory := filepath.Join(t.TempDir(), "files")
	require.NoError(t, os.Mkdir(directory, 0o755))
	return driver.Volume{Name: filepath.Base(target), Target: target, Place: storage.Place{Directory: directory}}
}

func TestRunAndTmpBeginAsInTheImage(t *testing.T) {
	n := newNode(t)
	instance := n.scripted(t, map[string]string{"run/db/socket.d": ""}, `
		stat -f -c '%T %b' /run /tmp; stat -c '%a %u' /run/db /tmp; ls /run/db /tmp
		echo 1 >/run/db/pid; echo 1 >/tmp/lock`)
	require.NoError(t, n.driver.Create(t.Context(), instance, nil))
	require.NoError(t, os.Chown(filepath.Join(instance.Directory, "process/root/run/db"), 70, 70))
	require.NoError(t, unix.Chmod(filepath.Join(instance.Directory, "process/root/run/db"), 0o1775))
	for range 2 {
		n.runs(t, instance, "tmpfs 8192\ntmpfs 8192\n1775 70\n1777 0\n/run/db:\nsocket.d\n\n/tmp:\n")
	}
}

// What cannot be in memory stays on disk and does not keep the process from starting.
func TestUncopyableDirectoriesStayOnDisk(t *testing.T) {
	n := newNode(t)
	files := map[string]string{"tmp/big": strings.Repeat("x", 9<<20), "run": "-> /var/run", "var/run/x": "x"}
	instance := n.scripted(t, files, "stat -c %s /tmp/big /run/x")
	instance.Spec.Requirements.MemoryMiB = 16
	n.runs(t, instance, "9437184\n1\n")

	instance = n.scripted(t, map[string]string{"run/x": ""}, "stat -c %F /run/initctl")
	require.NoError(t, n.driver.Create(t.Context(), instance, nil))
	require.NoError(t, unix.Mkfifo(filepath.Join(instance.Directory, "process/root/run/initctl"), 0o600))
	n.runs(t, instance, "fifo\n")
}

// An instance of an earlier release loses its stale /run, and keeps every file in sight.
func TestLayoutOfEarlierReleases(t *testing.T) {
	n := newNode(t)
	instance := n.scripted(t, map[string]string{"run/db/x": "", "tmp/x": ""},
		"ls /run/db; cat /run.old-*/db/pid /tmp/kept /app/uploads/photo; echo more >>/tmp/kept")
	inner, outer := volume(t, "/app/uploads"), volume(t, "/app")
	instance.Volumes = []driver.Volume{inner, outer}
	require.NoError(t, n.driver.Create(t.Context(), instance, nil))
	directory := filepath.Join(instance.Directory, "process")
	described, err := json.Marshal(instance)
	require.NoError(t, err)
	require.NoError(t, os.Mkdir(outer.Place.Directory+"/uploads", 0o755))
	for path, content := range map[string]string{
		directory + "/carrier.json":              string(described),
		directory + "/root/run/db/pid":           "7\n",
		directory + "/root/tmp/kept":             "kept\n",
		outer.Place.Directory + "/uploads/photo": "photo\n", // the outer volume hid the inner one
	} {
		require.NoError(t, os.WriteFile(path, []byte(content), 0o644))
	}
	n.runs(t, instance, "x\n7\nkept\nphoto\n")
	instance.Generation = 2
	n.runs(t, instance, "x\n7\nkept\nmore\nphoto\n")
}

func TestVolumesNestedByLinks(t *testing.T) {
	n := newNode(t)
	files := map[string]string{"a/b/c": "-> /srv", "srv/in/note": "of the image\n", "devices": "-> /dev"}
	instance := n.scripted(t, files, "echo mine >>note")
	inner := volume(t, "/srv/in")
	instance.Spec.Directory, instance.Volumes = "/srv/in", []driver.Volume{inner, volume(t, "/a/b/c")}
	n.runs(t, instance, "")
	if got, _ := os.ReadFile(inner.Place.Directory + "/note"); string(got) != "of the image\nmine\n" {
		t.Errorf("the inner volume has %q", got)
	}

	protected := volume(t, "/srv")
	protected.ReadOnly, protected.NoCopy = true, true
	for words, volumes := range map[string][]driver.Volume{
		"would hide volume srv":    {volume(t, "/srv"), volume(t, "/a/b/c")},
		"has no directory /srv/in": {inner, protected},
		"is a link to /dev":        {volume(t, "/devices")},
	} {
		instance.Generation, instance.Volumes = 2, volumes
		if err := n.driver.Create(t.Context(), instance, nil); !errors.Is(err, cluster.ErrInvalid) || !strings.Contains(err.Error(), words) {
			t.Errorf("the error is %v, want the words %q", err, words)
		}
	}
}

func TestUserUnderANewVolume(t *testing.T) {
	n := newNode(t)
	instance := n.scripted(t, map[string]string{"etc/passwd": "app:x:77:77::/:\n"}, "cat /etc/passwd")
	instance.Spec.User, instance.Volumes = "app", []driver.Volume{volume(t, "/etc")}
	n.runs(t, instance, "app:x:77:77::/:\n")
}

// A process can begin in a volume whose parent directories do not exist yet.
func TestDirectoryInANewVolume(t *testing.T) {
	n := newNode(t)
	instance := n.instance(t, "/bin/sh", "-c", "pwd; : >/var/run/x; mkdir /var/log")
	instance.Spec.Directory, instance.Volumes = "/srv/app", []driver.Volume{volume(t, "/srv/app")}
	n.runs(t, instance, "/srv/app\n")
}

// Processes of several tenants may have the same user id, and so the same keyring.
func TestNoKeyrings(t *testing.T) {
	require.Command(t, "perl")
	n := newNode(t)
	script := fmt.Sprintf(`syscall(%d, 0, -4, 1); print $!+0`, unix.SYS_KEYCTL) // get the user's keyring
	n.runs(t, n.instance(t, "perl", "-e", script), strconv.Itoa(int(unix.ENOSYS)))
}

// Debian's Java reads its settings through links into /etc.
func TestProgramsOfTheNode(t *testing.T) {
	n := newNode(t)
	script := `[ ! -e /etc/debian_version ] || [ -s /etc/debconf.conf ] || echo no packaged defaults
		if command -v keytool >/dev/null; then keytool -list -cacerts -storepass changeit >/dev/null; fi
		for f in machine-id fstab environment pip.conf ssh/sshd_config ssl/private; do [ ! -e /etc/$f ] || echo sees $f; done`
	instance := n.instance(t, "/bin/sh", "-c", script)
	instance.Spec.Requirements.MemoryMiB = 256
	n.runs(t, instance, "")
}
