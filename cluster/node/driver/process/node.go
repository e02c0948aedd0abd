package process

import (
	"crypto/md5"
	"encoding/hex"
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/runc"
)

// nodeSettings are patterns of the node's own settings in /etc that programs need. They are shared
// as they are, so none may be a place for secrets. World-readable is not enough: pip.conf, npmrc
// and gitconfig are, and often hold credentials.
var nodeSettings = []string{
	// C library, shell, dynamic linker
	"alternatives", "debian_version", "gai.conf", "group", "host.conf", "ld.so.cache", "ld.so.conf",
	"ld.so.conf.d", "locale.alias", "localtime", "mime.types", "nsswitch.conf", "os-release", "passwd",
	"protocols", "rpc", "services", "shells", "terminfo", "timezone",
	// trusted certificates and TLS policy
	"ca-certificates", "ca-certificates.conf", "crypto-policies", "pki/ca-trust", "pki/java",
	"pki/tls/cert.pem", "pki/tls/certs", "pki/tls/openssl.cnf", "ssl/cert.pem", "ssl/certs",
	"ssl/openssl.cnf",
	// runtimes and libraries
	"fonts", "ImageMagick-*", "java", "java-*/security/java.security", "nginx/mime.types", "papersize",
	"php/*/cli/conf.d", "php/*/mods-available", "php.d", "python3/debian_config", "R/Renviron", "texmf",
}

// shared lists the node's paths that are mounted into a process.
func (d *Driver) shared(spec cluster.WorkloadSpec) []string {
	if spec.Image != "" {
		return nil
	}
	names := runc.SystemPaths()
	for _, pattern := range nodeSettings {
		found, _ := filepath.Glob("/etc/" + pattern) // the patterns are well formed
		names = append(names, found...)
	}
	return slices.DeleteFunc(append(names, d.config.Paths...), func(name string) bool {
		if _, err := os.Stat(name); err != nil {
			return true
		}
		_, err := os.Readlink(name)
		return err == nil && path.Dir(name) == "/" // a link into /usr, which the root has as well
	})
}

// furnish adds what the node's programs expect to the root directory of a process without an image.
// It replaces nothing.
func (d *Driver) furnish(v view, described description) error {
	root, err := os.OpenRoot(v.root)
	if err != nil {
		return err
	}
	defer root.Close()
	var problems []error
	// The process owns its root directory and may have put anything in the way, which is no error.
	note := func(err error) {
		if errors.Is(driver.Classify(err), cluster.ErrNoCapacity) {
			problems = append(problems, err)
		}
	}
	for name, file := range d.defaults.get() {
		if v.outside(name) == v.root+name {
			note(addFile(root, name[1:], file))
		}
	}
	for link, target := range map[string]string{"var/run": "/run", "var/lock": "/run/lock", "etc/mtab": "/proc/mounts"} {
		note(root.Symlink(target, link))
	}
	for _, name := range append(runDirectories("/"), "/run/lock", "/var", "/") {
		note(root.MkdirAll("."+name, 0o755))
		note(root.Lchown("."+name, int(described.UID), int(described.GID)))
	}
	return errors.Join(problems...)
}

// packaged is a configuration file as its package ships it.
type packaged struct {
	content []byte
	mode    fs.FileMode
}

// addFile writes a file, whole or not at all, unless it exists.
func addFile(root *os.Root, name string, file packaged) error {
	if _, err := root.Lstat(name); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	unfinished := name + ".ciao-new"
	const flags = os.O_WRONLY | os.O_CREATE | os.O_EXCL
	out, err := root.OpenFile(unfinished, flags, file.mode)
	if err != nil { // its directory is missing, or a crash left it; the retry reports what matters
		_, _ = root.MkdirAll(path.Dir(name), 0o755), root.Remove(unfinished)
		out, err = root.OpenFile(unfinished, flags, file.mode)
	}
	if err != nil {
		return err
	}
	_, err = out.Write(file.content)
	if err := errors.Join(err, out.Close()); err != nil {
		return err
	}
	return root.Rename(unfinished, name)
}

// administration matches the parts of /etc that run the machine, and that no process needs.
// Leaving them out makes creating a process faster.
var administration = []string{
	"PackageKit", "X11", "adduser.conf", "apparmor*", "apt", "bash_completion*", "ciao", "containerd",
	"containers", "cron*", "dbus-1", "deluser.conf", "dhcp", "dpkg", "e2scrub.conf", "environment.d",
	"grub.d", "init.d", "initramfs-tools", "issue*", "kernel", "logcheck", "logrotate*", "modprobe.d",
	"network", "nftables.conf", "pam.*", "qemu*", "security", "selinux", "sensors*", "skel", "sudo*",
	"sysctl*", "systemd", "udev", "update-motd.d", "xdg",
}

const dpkgStatus = "/var/lib/dpkg/status"

// defaultsCache keeps the node's packaged defaults until a package changes.
type defaultsCache struct {
	mu    sync.Mutex
	of    time.Time
	files map[string]packaged
}

func (c *defaultsCache) get() map[string]packaged {
	c.mu.Lock()
	defer c.mu.Unlock()
	if info, err := os.Stat(dpkgStatus); err == nil && !info.ModTime().Equal(c.of) {
		c.of, c.files = info.ModTime(), packagedDefaults("/")
	}
	return c.files
}

// packagedDefaults reads the world-readable files of /etc that are still as their packages shipped
// them, by path. They hold nothing of this node. dpkg records their checksums in the field
// Conffiles (dpkg-query(1)); a node without dpkg has none.
func packagedDefaults(node string) map[string]packaged {
	status, _ := os.ReadFile(filepath.Join(node, dpkgStatus))
	files := map[string]packaged{}
	for line := range strings.Lines(string(status)) {
		if !strings.HasPrefix(line, " /etc/") {
			continue
		}
		fields := strings.Fields(line)
		top, _, _ := strings.Cut(strings.TrimPrefix(fields[0], "/etc/"), "/")
		matches := func(pattern string) bool { ok, _ := path.Match(pattern, top); return ok }
		if len(fields) != 2 || slices.ContainsFunc(administration, matches) {
			continue
		}
		name := filepath.Join(node, fields[0])
		info, err := os.Lstat(name)
		if err != nil || !info.Mode().IsRegular() || info.Mode()&0o004 == 0 {
			continue
		}
		content, err := os.ReadFile(name)
		if sum := md5.Sum(content); err == nil && hex.EncodeToString(sum[:]) == fields[1] {
			files[fields[0]] = packaged{content, info.Mode().Perm()}
		}
	}
	return files
}

// runDirectories lists the directories in /run that the node's packages declare for their service
// users, such as /run/postgresql (tmpfiles.d(5)).
func runDirectories(node string) (names []string) {
	files, _ := filepath.Glob(filepath.Join(node, "usr/lib/tmpfiles.d/*.conf"))
	for _, file := range files {
		text, _ := os.ReadFile(file)
		for line := range strings.Lines(string(text)) {
			fields := strings.Fields(line) // type, path, mode, user
			if len(fields) < 4 || !strings.EqualFold(fields[0], "d") || fields[3] == "root" || fields[3] == "-" {
				continue
			}
			if name := path.Clean(strings.TrimPrefix(fields[1], "/var")); path.Dir(name) == "/run" {
				names = append(names, name)
			}
		}
	}
	return names
}
