// Package packages knows which programs ciao calls, what each distribution calls the packages that
// bring them, and installs those.
//
// A machine has what is needed when the program is there, whoever installed it: nobody who has
// Docker's own packages gets the distribution's on top of them. Names are looked up in the
// machine's own index before they are asked for, because dnf and pacman refuse a whole list for one
// name that they do not know.
package packages

import (
	"debug/elf"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/internal/arch"
)

// Purpose is what something is needed for; several may be added.
type Purpose int

// The purposes.
const (
	Cluster  Purpose = 1 << iota // a cluster with containers and processes
	Machines                     // virtual machines, and their images
	Tests                        // building and testing ciao
	Ceph                         // a small Ceph, and nodes that keep volumes in it
	Node                         // a node of a cluster, without what ciao's own images are made of
	Linters                      // checking the scripts in ciao's sources
	Browser                      // the tests of the web UI
)

// Need is something that a machine must have.
type Need struct {
	Name string // the program, or a few words
	Why  string // goes on after "it", such as "runs the virtual machines"
	For  Purpose
	// Optional says that most works without it: images can be downloaded, machines started by BIOS,
	// and networks proven by other means.
	Optional bool

	least string // oldest version that works; "" is any

	// Packages of each distribution, the best one first.
	apt, dnf, pacman []choice

	// has says whether the machine has it; nil looks for a program called Name.
	has func() bool
	// replaces is a package that may be removed for this one.
	replaces string
}

// choice is a package that brings what is needed.
type choice struct {
	name string
	with string // it is taken only where this package is installed, or about to be
}

// names gives the packages of apt, dnf and pacman; "-" is none.
func (n Need) names(apt, dnf, pacman string) Need {
	n.apt, n.dnf, n.pacman = choices(apt), choices(dnf), choices(pacman)
	return n
}

func choices(names string) (list []choice) {
	for _, name := range strings.Fields(names) {
		if name, with, _ := strings.Cut(name, "+"); name != "-" {
			list = append(list, choice{name, with})
		}
	}
	return list
}

// all is the table. The oldest versions are that of QEMU which knows `-action panic=exit-failure`,
// and those of others with which the tests run. "docker-ce+docker-ce-cli" is the package docker-ce
// where docker-ce-cli is installed.
func all(guests arch.Arch) []Need {
	return []Need{
		Need{Name: "dockerd", Why: "runs the containers", For: Cluster | Node, has: HasEngine}.
			names("docker-ce+docker-ce-cli docker.io", "docker-ce+docker-ce-cli moby-engine", "docker"),
		Need{Name: "docker", Why: "talks to the Docker Engine", For: Cluster, Optional: true}.
			names("docker-ce-cli+docker-ce docker-cli docker.io", "docker-ce-cli+docker-ce docker-cli moby-engine", "docker"),
		Need{Name: "docker-buildx", Why: "builds the images of Compose projects with BuildKit", For: Cluster, Optional: true, has: buildKit}.
			names("docker-buildx-plugin+docker-ce-cli docker-buildx+docker-cli docker-buildx+docker.io",
				"docker-buildx-plugin+docker-ce-cli docker-buildx+docker-cli docker-buildx+moby-engine", "docker-buildx+docker"),
		Need{Name: "setfacl", Why: "can give you access to Docker without a new login", For: Cluster, Optional: true}.names("acl", "acl", "acl"),
		Need{Name: "dnsmasq", Why: "answers instances' DHCP and DNS", For: Cluster | Node}.names("dnsmasq-base", "dnsmasq", "dnsmasq"),
		Need{Name: "runc", Why: "runs the processes", For: Cluster | Node, least: "1.1"}.names("runc", "runc", "runc"),
		Need{Name: "tini-static", Why: "is the init of process instances", For: Cluster | Node, has: programs("tini-static", "docker-init")}.
			names("tini", "tini-static", "docker"),
		Need{Name: "nft", Why: "filters what tenants send", For: Cluster | Node}.names("nftables", "nftables", "nftables"),
		Need{Name: "iptables", Why: "opens Docker's firewall rules for tenants", For: Cluster | Node}.names("iptables", "iptables-nft", "iptables-nft iptables"),
		Need{Name: "wireguard-go", Why: "encrypts tunnels where the kernel has no WireGuard", For: Cluster | Node, Optional: true, has: wireGuard}.
			names("wireguard-go", "-", "-"),
		Need{Name: "restic", Why: "makes and restores backups", For: Cluster | Node, Optional: true}.names("restic", "restic", "restic"),
		Need{Name: "CA certificates", Why: "verify S3 servers", For: Cluster | Node, Optional: true, has: files("/etc/ssl/certs/ca-*.crt", "/etc/pki/tls/certs/*")}.
			names("ca-certificates", "ca-certificates", "ca-certificates"),
		Need{Name: "ip", Why: "shows networks", For: Cluster, Optional: true}.names("iproute2", "iproute", "iproute2"),
		Need{Name: "ping", Why: "proves networks", For: Cluster, Optional: true}.names("iputils-ping", "iputils", "iputils"),
		Need{Name: "busybox", Why: "is in the images that come with ciao, and must be linked statically for that", For: Cluster, has: staticBusybox, replaces: "busybox"}.
			names("busybox-static", "busybox", "busybox"),
		Need{Name: "systemctl", Why: "keeps the daemons running", For: Cluster | Node, least: "250", has: systemd}.names("systemd", "systemd", "systemd"),
		Need{Name: "apparmor_parser", Why: "loads the profile without which the Docker Engine starts nothing on this kernel", For: Cluster | Node, has: apparmor}.
			names("apparmor", "-", "apparmor"),

		qemu(guests),
		Need{Name: "qemu-img", Why: "makes their disks", For: Machines | Ceph}.names("qemu-utils", "qemu-img", "qemu-img"),
		uefi(guests),
		Need{Name: "mmdebstrap", Why: "builds images where none can be downloaded", For: Machines, Optional: true}.names("mmdebstrap", "mmdebstrap", "-"),
		Need{Name: "Debian's archive keyring", Why: "verifies the packages that images are built from", For: Machines, Optional: true, has: files("/usr/share/keyrings/debian-archive-keyring.*")}.
			names("debian-archive-keyring", "debian-keyring debian-archive-keyring", "debian-archive-keyring"),
		Need{Name: "mke2fs", Why: "writes the file systems of built images", For: Machines, Optional: true}.names("e2fsprogs", "e2fsprogs", "e2fsprogs"),
		Need{Name: "newuidmap", Why: "lets ordinary users build images", For: Machines, Optional: true}.names("uidmap", "shadow-utils", "shadow"),

		Need{Name: "xz", Why: "decompresses imported images", For: Machines, Optional: true}.names("xz-utils", "xz", "xz"),
		Need{Name: "xorriso", Why: "reads seeds in tests", For: Tests}.names("xorriso", "xorriso", "libisoburn"),
		Need{Name: "mkfs.xfs", Why: "creates a file system with reflinks in tests", For: Tests}.names("xfsprogs", "xfsprogs", "xfsprogs"),
		Need{Name: "rsync", Why: "is the baseline of a benchmark of moves", For: Tests}.names("rsync", "rsync", "rsync"),
		Need{Name: "gcc", Why: "links the race detector", For: Tests}.names("gcc", "gcc", "gcc"),
		Need{Name: "stdlib.h", Why: "is needed to build the race detector", For: Tests, has: files("/usr/include/stdlib.h")}.names("libc6-dev", "glibc-devel", "glibc"),
		Need{Name: "ssh", Why: "enters machines in tests", For: Tests}.names("openssh-client", "openssh-clients", "openssh"),
		Need{Name: "sudo", Why: "runs the commands of the manual in tests", For: Tests}.names("sudo", "sudo", "sudo"),
		Need{Name: "curl", Why: "requests the sites of the guides in tests", For: Tests}.names("curl", "curl", "curl"),
		Need{Name: "git-lfs", Why: "stores large files in the tests of ccloudvm --copy", For: Tests}.names("git-lfs", "git-lfs", "git-lfs"),
		Need{Name: "tmux", Why: "is the terminal in the tests of ccloudvm agent", For: Tests}.names("tmux", "tmux", "tmux"),
		Need{Name: "socat", Why: "relays ports into a network namespace in those tests", For: Tests}.names("socat", "socat", "socat"),
		Need{Name: "zsh", Why: "is a login shell in tests", For: Tests}.names("zsh", "zsh", "zsh"),
		Need{Name: "fish", Why: "is a login shell in tests", For: Tests}.names("fish", "fish", "fish"),
		Need{Name: "ps", Why: "lists processes in tests", For: Tests}.names("procps", "procps-ng", "procps-ng"),

		Need{Name: "vi", Why: "runs in the tests of the web terminal", For: Tests}.names("vim-tiny", "vim-minimal", "vi ex-vi-compat"),
		Need{Name: "less", Why: "runs in the tests of the web terminal", For: Tests}.names("less", "less", "less"),
		Need{Name: "python3", Why: "runs the guest agents of ccloudvm in tests", For: Tests}.names("python3", "python3", "python"),
		Need{Name: "prove", Why: "reads bat's TAP reports in tests", For: Tests}.names("perl", "perl-Test-Harness", "perl"),
		Need{Name: "shellcheck", Why: "lints shell scripts", For: Linters}.names("shellcheck", "ShellCheck", "shellcheck"),
		Need{Name: "perl", Why: "makes scripts of templates for that", For: Linters}.names("perl-base", "perl-interpreter", "perl"),
		Need{Name: "pyflakes", Why: "lints Python", For: Linters, has: programs("pyflakes3", "pyflakes")}.names("pyflakes3", "python3-pyflakes", "python-pyflakes"),
		Need{Name: "mypy", Why: "checks the types of Python", For: Linters}.names("mypy", "python3-mypy", "mypy"),
		Need{Name: "tsc", Why: "checks the web UI's JavaScript", For: Linters}.names("node-typescript", "typescript", "typescript"),

		Need{Name: "chromium", Why: "runs the tests of the web UI", For: Browser, has: func() bool { return Chromium() != "" }}.
			names("chromium-headless-shell chromium chromium-browser", "chromium", "chromium"),

		Need{Name: "ceph-mon", Why: "is a monitor of Ceph", For: Ceph}.names("ceph-mon", "ceph-mon", "-"),
		Need{Name: "ceph-osd", Why: "keeps the data of Ceph", For: Ceph}.names("ceph-osd", "ceph-osd", "-"),
		Need{Name: "rbd", Why: "creates volumes in Ceph", For: Ceph}.names("ceph-common", "ceph-common", "-"),
		Need{Name: "QEMU's driver for Ceph", Why: "reads disks in Ceph", For: Ceph,
			has: files("/usr/lib*/*qemu*/block-rbd.so", "/usr/lib/*/qemu/block-rbd.so")}.
			names("qemu-block-extra", "qemu-block-rbd", "qemu-block-rbd"),
		Need{Name: "qemu-storage-daemon", Why: "maps volumes in Ceph without the kernel's RBD driver", For: Ceph}.
			names("qemu-system-common", "qemu-img", "qemu-img"),
		Need{Name: "resize2fs", Why: "grows the file systems of volumes in Ceph", For: Ceph}.names("e2fsprogs", "e2fsprogs", "e2fsprogs"),
	}
}

// For lists what the purposes need.
func For(purpose Purpose) []Need {
	return slices.DeleteFunc(all(arch.Host()), func(n Need) bool { return n.For&purpose == 0 })
}

// Missing lists what the purposes need and the machine lacks.
func Missing(purpose Purpose) []Need { return slices.DeleteFunc(For(purpose), Need.Here) }

// Here says whether the machine has it.
func (n Need) Here() bool {
	if n.has != nil {
		return n.has()
	}
	return Find(n.Name) != ""
}

// Debian lists the packages of Debian and Ubuntu that bring it, the best one first.
func (n Need) Debian() (names []string) {
	for _, c := range n.apt {
		names = append(names, c.name)
	}
	return names
}

// Find looks for a program where PATH says and where administrators' programs lie, which ordinary
// users often have not on theirs. It returns the path, or "".
func Find(program string) string {
	for _, candidate := range []string{program, "/usr/sbin/" + program, "/sbin/" + program, "/usr/libexec/docker/" + program} {
		if path, err := exec.LookPath(candidate); err == nil {
			return path
		}
	}
	return ""
}

// Chromium returns the path of the browser for tests, or "". The variable CIAO_CHROMIUM overrides
// the search. The headless shell comes first, because it takes much less CPU.
func Chromium() string {
	for _, name := range []string{os.Getenv("CIAO_CHROMIUM"), "chromium-headless-shell", "chromium", "chromium-browser", "google-chrome"} {
		if path, err := exec.LookPath(name); err == nil {
			return path
		}
	}
	return ""
}

// programs looks for any of them.
func programs(names ...string) func() bool {
	return func() bool { return slices.ContainsFunc(names, func(name string) bool { return Find(name) != "" }) }
}

// files looks for any that matches.
func files(patterns ...string) func() bool {
	return func() bool {
		return slices.ContainsFunc(patterns, func(pattern string) bool {
			found, err := filepath.Glob(pattern)
			return err == nil && len(found) > 0
		})
	}
}

// wireGuard looks for the program, or for the kernel's module.
func wireGuard() bool {
	release, _ := os.ReadFile("/proc/sys/kernel/osrelease") // without it, no module is found
	return Find("wireguard-go") != "" ||
		files("/sys/module/wireguard", "/lib/modules/"+strings.TrimSpace(string(release))+"/kernel/drivers/net/wireguard/wireguard.ko*")()
}

// systemd is needed only where it is process 1.
func systemd() bool { return !files("/run/systemd/system")() || Find("systemctl") != "" }

// apparmor: where the kernel enforces AppArmor, the engine starts nothing without its parser.
func apparmor() bool {
	enabled, err := os.ReadFile("/sys/module/apparmor/parameters/enabled")
	return err != nil || !strings.HasPrefix(string(enabled), "Y") || Find("apparmor_parser") != ""
}

// staticBusybox looks for a busybox that runs without libraries: Debian installs another one by
// itself.
func staticBusybox() bool {
	path := Find("busybox")
	return path != "" && Static(path)
}

// Static reports whether a file is a statically linked ELF program.
func Static(path string) bool {
	program, err := elf.Open(path)
	if err != nil {
		return false
	}
	defer program.Close()
	return !slices.ContainsFunc(program.Progs, func(p *elf.Prog) bool { return p.Type == elf.PT_INTERP })
}
