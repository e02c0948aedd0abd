package sandbox

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/opencontainers/runtime-spec/specs-go"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/network/netns"
	"github.com/ciaocloud/ciao/cluster/node/driver/runc"
)

const (
	searchPath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
	initPath   = "/dev/init"
	maxPids    = 1024
)

// settings are the node's files that programs need to start, and to verify a server.
var settings = []string{"/etc/alternatives", "/etc/ld.so.cache", "/etc/ssl/certs", "/etc/ssl/cert.pem", "/etc/pki/ca-trust", "/etc/pki/tls/certs"}

// capabilities let a program read and write any mounted file with its metadata. CAP_DAC_READ_SEARCH
// is left out, because open_by_handle_at(2) would reach the whole file system.
var capabilities = []string{"CAP_CHOWN", "CAP_DAC_OVERRIDE", "CAP_FOWNER", "CAP_FSETID", "CAP_SETFCAP"}

func (c Command) memoryMiB() int64 { return cmp.Or(c.MemoryMiB, 1024) }

// lookUp finds a program in the system's directories.
func lookUp(program string) (string, error) {
	for directory := range strings.SplitSeq(searchPath, ":") {
		if found, err := exec.LookPath(filepath.Join(directory, program)); err == nil {
			return found, nil
		}
	}
	return "", fmt.Errorf("%w: the node needs the program %s: run `singlevm install`, or install its package", cluster.ErrNotFound, program)
}

// spec returns the runtime's configuration. The init process dies with the runtime, and all other
// processes die with the init process.
func (c Command) spec(init, group string) (*specs.Spec, error) {
	program, err := lookUp(c.Args[0])
	if err != nil {
		return nil, err
	}
	memory := c.memoryMiB() << 20
	filter := runc.WithoutKeyrings()
	if len(c.Refuse) > 0 {
		filter.Syscalls = append(filter.Syscalls, specs.LinuxSyscall{Names: c.Refuse, Action: specs.ActErrno, ErrnoRet: new(uint(unix.ESRCH))})
	}
	return &specs.Spec{
		Version:  "1.0.2",
		Root:     &specs.Root{Path: "root", Readonly: true},
		Hostname: cmp.Or(c.Hostname, "ciao"),
		Process: &specs.Process{
			Args:            slices.Concat([]string{initPath, "-p", "SIGKILL", "--", "/bin/sh", "-c", takeStreams, "sh", program}, c.Args[1:]),
			Env:             append([]string{"PATH=" + searchPath, "HOME=/tmp"}, c.Environment...),
			Cwd:             cmp.Or(c.Directory, "/"),
			Capabilities:    &specs.LinuxCapabilities{Bounding: capabilities, Effective: capabilities, Permitted: capabilities},
			NoNewPrivileges: true,
			Rlimits:         []specs.POSIXRlimit{{Type: "RLIMIT_CORE"}}, // a dump would hold secrets
			OOMScoreAdj:     new(1000),                                  // the OOM killer picks it before any instance
		},
		Mounts: c.mounts(init),
		Linux: &specs.Linux{
			CgroupsPath: group,
			Resources: &specs.LinuxResources{
				Devices: []specs.LinuxDeviceCgroup{{Allow: false, Access: "rwm"}},
				Memory:  &specs.LinuxMemory{Limit: &memory, Swap: &memory},
				Pids:    &specs.LinuxPids{Limit: new(int64(maxPids))},
			},
			Namespaces: []specs.LinuxNamespace{
				{Type: specs.NetworkNamespace}, // first, for serve
				{Type: specs.MountNamespace}, {Type: specs.PIDNamespace}, {Type: specs.IPCNamespace}, {Type: specs.UTSNamespace},
			},
			Seccomp: filter,
		},
	}, nil
}

func (c Command) mounts(init string) []specs.Mount {
	mounts := []specs.Mount{
		{Destination: "/proc", Type: "proc", Source: "proc", Options: []string{"ro", "nosuid", "noexec", "nodev"}},
		{Destination: "/dev", Type: "tmpfs", Source: "tmpfs", Options: []string{"nosuid", "mode=755", "size=64k"}},
		{Destination: "/tmp", Type: "tmpfs", Source: "tmpfs", Options: []string{"nosuid", "noexec", "nodev"}},
		runc.Readable(init, initPath),
	}
	for _, name := range append(runc.SystemPaths(), settings...) {
		if _, err := os.Stat(name); err == nil {
			mounts = append(mounts, runc.Readable(name, name))
		}
	}
	for _, m := range c.Mounts {
		options := []string{"bind", "nosuid", "nodev", "noexec", "nosymfollow", "ro"}
		if m.Writable {
			options[len(options)-1] = "rw"
		}
		mounts = append(mounts, specs.Mount{Destination: m.Target, Type: "bind", Source: m.Source, Options: options})
	}
	return mounts
}

// writeBundle creates the runtime's bundle. The configuration may contain secrets, so it is a
// memfd, and the bundle has only a link to it.
func writeBundle(bundle string, spec *specs.Spec) (*os.File, error) {
	err := os.MkdirAll(bundle, 0o700)
	if err == nil {
		err = errors.Join(os.Mkdir(filepath.Join(bundle, spec.Root.Path), 0o755), os.Symlink(configPath, filepath.Join(bundle, "config.json")))
	}
	if err != nil {
		return nil, err
	}
	fd, err := unix.MemfdCreate("config.json", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, err
	}
	config := os.NewFile(uintptr(fd), "config.json")
	if err := json.NewEncoder(config).Encode(spec); err != nil {
		return nil, errors.Join(err, config.Close())
	}
	return config, nil
}

// serve gives the sandbox a network namespace that has only a listener on its loopback interface.
func serve(spec *specs.Spec, accept func(net.Listener)) (stop func(), err error) {
	namespace, err := netns.New()
	if err != nil {
		return nil, err
	}
	var listener net.Listener
	err = netns.Inside(namespace, func() error {
		err := netlink.LinkSetUp(&netlink.Device{LinkAttrs: netlink.LinkAttrs{Name: "lo"}})
		if err == nil {
			listener, err = net.Listen("tcp", Loopback)
		}
		return err
	})
	if err != nil {
		return nil, errors.Join(err, namespace.Close())
	}
	spec.Linux.Namespaces[0].Path = fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), namespace.Fd())
	var serving sync.WaitGroup
	serving.Go(func() { accept(listener) })
	return func() {
		listener.Close()
		serving.Wait()
		namespace.Close()
	}, nil
}
