package process

import (
	"fmt"
	"maps"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/network/netns"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/cgroup"
	"github.com/ciaocloud/ciao/cluster/node/driver/runc"
)

const (
	initPath  = "/dev/init" // path of the init inside the process's root
	cpuPeriod = 100_000     // microseconds

	maxOpenFiles = 1 << 20
)

// spec is the runtime's configuration. home is where the node's control groups are.
func (d *Driver) spec(c carrier, described description, home string) (*specs.Spec, error) {
	mounts, err := d.mounts(c, described)
	if err != nil {
		return nil, err
	}
	return &specs.Spec{
		Version:  "1.0.2",
		Root:     &specs.Root{Path: c.File("root")},
		Hostname: described.Name,
		Process:  d.process(described),
		Mounts:   mounts,
		Linux: &specs.Linux{
			CgroupsPath: path.Join("/", home, d.Group(c.ID)),
			Resources:   resources(described.Spec.Requirements),
			Namespaces: []specs.LinuxNamespace{
				{Type: specs.NetworkNamespace, Path: netns.Path(d.Group(c.ID))},
				{Type: specs.MountNamespace}, {Type: specs.PIDNamespace}, {Type: specs.IPCNamespace}, {Type: specs.UTSNamespace}, {Type: specs.CgroupNamespace},
			},
			Seccomp: runc.WithoutKeyrings(),
			MaskedPaths: []string{
				"/proc/acpi", "/proc/asound", "/proc/interrupts", "/proc/kcore", "/proc/keys", "/proc/latency_stats", "/proc/sched_debug",
				"/proc/scsi", "/proc/timer_list", "/proc/timer_stats", "/sys/firmware", "/sys/devices/virtual/powercap",
			},
			ReadonlyPaths: []string{"/proc/bus", "/proc/fs", "/proc/irq", "/proc/sys", "/proc/sysrq-trigger"},
		},
	}, nil
}

// process is the command under its init, which the kernel kills together with the runtime.
func (d *Driver) process(described description) *specs.Process {
	process := &specs.Process{
		User:            specs.User{UID: described.UID, GID: described.GID, AdditionalGids: described.Groups},
		Args:            append([]string{initPath, "-p", "SIGKILL", "--"}, described.Spec.Command...),
		Env:             environment(described),
		Cwd:             described.Spec.Directory,
		Capabilities:    &specs.LinuxCapabilities{},
		NoNewPrivileges: true,
		Rlimits:         rlimits(),
	}
	if reserved := driver.MemoryReservation(described.Spec.Requirements); reserved != 0 {
		process.OOMScoreAdj = new(cgroup.OOMScoreAdjust(reserved))
	}
	if described.Spec.Privileged {
		privileges := cluster.DefaultCapabilities()
		process.NoNewPrivileges = false
		process.Capabilities = &specs.LinuxCapabilities{Bounding: privileges, Effective: privileges, Permitted: privileges}
	}
	return process
}

// rlimits turn core dumps off, and allow as many open files as the launcher may have. Otherwise the
// process would inherit a soft limit of 1,024 on many nodes, where a container does not.
func rlimits() []specs.POSIXRlimit {
	limits := []specs.POSIXRlimit{{Type: "RLIMIT_CORE"}}
	var files unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_NOFILE, &files) == nil {
		most := min(files.Max, maxOpenFiles)
		limits = append(limits, specs.POSIXRlimit{Type: "RLIMIT_NOFILE", Soft: most, Hard: most})
	}
	return limits
}

func environment(described description) []string {
	variables := map[string]string{"PATH": searchPath, "HOME": described.Home, "HOSTNAME": described.Name}
	maps.Copy(variables, described.Spec.Environment)
	var lines []string
	for _, name := range slices.Sorted(maps.Keys(variables)) {
		lines = append(lines, name+"="+variables[name])
	}
	return lines
}

func resources(requirements cluster.Requirements) *specs.LinuxResources {
	memory, period := driver.MemoryLimit(requirements), uint64(cpuPeriod)
	quota, pids := int64(requirements.Most().VCPUs)*cpuPeriod/1000, requirements.Pids
	limits := &specs.LinuxResources{
		// the runtime itself allows /dev/null and similar devices
		Devices: []specs.LinuxDeviceCgroup{{Allow: false, Access: "rwm"}},
		// memory and swap together, so there is no swap
		Memory: &specs.LinuxMemory{Limit: &memory, Swap: &memory},
		CPU:    &specs.LinuxCPU{Quota: &quota, Period: &period},
		Pids:   &specs.LinuxPids{Limit: &pids},
	}
	if reserved := driver.MemoryReservation(requirements); reserved != 0 {
		limits.Memory.Reservation = &reserved
	}
	if shares := uint64(driver.CPUShares(requirements)); shares != 0 {
		limits.CPU.Shares = &shares
	}
	return limits
}

// mounts are, in this order, the kernel's own file systems, the process's private ones, the node's
// shared paths, the volumes, the files that describe its network, and the workload's files and
// secrets.
func (d *Driver) mounts(c carrier, described description) ([]specs.Mount, error) {
	hidden := []string{"nosuid", "noexec", "nodev"}
	shm := fmt.Sprintf("size=%d", described.Spec.ShmBytes())
	mounts := []specs.Mount{
		{Destination: "/proc", Type: "proc", Source: "proc", Options: hidden},
		{Destination: "/dev", Type: "tmpfs", Source: "tmpfs", Options: []string{"nosuid", "strictatime", "mode=755", "size=64k"}},
		{Destination: "/dev/pts", Type: "devpts", Source: "devpts", Options: []string{"nosuid", "noexec", "newinstance", "ptmxmode=0666", "mode=0620", "gid=5"}},
		{Destination: "/dev/shm", Type: "tmpfs", Source: "shm", Options: append([]string{"mode=1777", shm}, hidden...)},
		{Destination: "/dev/mqueue", Type: "mqueue", Source: "mqueue", Options: hidden},
		{Destination: "/sys", Type: "sysfs", Source: "sysfs", Options: append([]string{"ro"}, hidden...)},
		{Destination: "/sys/fs/cgroup", Type: "cgroup", Source: "cgroup", Options: append([]string{"ro", "relatime"}, hidden...)},
		runc.Readable(d.init, initPath),
	}
	inMemory, err := tmpfsMounts(c.File("root"), described)
	if err != nil {
		return nil, fmt.Errorf("prepare /run and /tmp of instance %s: %w", c.ID, err)
	}
	mounts = append(mounts, inMemory...)
	for _, shared := range d.shared(described.Spec) {
		mounts = append(mounts, runc.Readable(shared, shared))
	}
	for _, v := range described.Mounted {
		mounts = append(mounts, bound(v))
	}
	for name, content := range map[string]string{"resolv.conf": resolver(described), "hosts": hosts(described), "hostname": described.Name + "\n"} {
		if err := os.WriteFile(c.File(name), []byte(content), 0o644); err != nil {
			return nil, fmt.Errorf("write %s of instance %s: %w", name, c.ID, err)
		}
		// root may edit them until the next start, as in a container
		mounts = append(mounts, specs.Mount{Destination: "/etc/" + name, Type: "bind", Source: c.File(name), Options: []string{"bind", "nosuid", "nodev"}})
	}
	configuration, err := configurationMounts(c, described)
	return append(mounts, configuration...), err
}

// resolver is resolv.conf(5). The gateway of a subnet answers DNS queries.
func resolver(described description) string {
	var text strings.Builder
	if described.Network.Domain != "" {
		fmt.Fprintf(&text, "search %s\n", described.Network.Domain)
	}
	if described.Network.Gateway.IsValid() {
		fmt.Fprintf(&text, "nameserver %s\n", described.Network.Gateway)
	}
	return text.String()
}

// hosts is hosts(5).
func hosts(described description) string {
	text := "127.0.0.1\tlocalhost\n::1\tlocalhost ip6-localhost ip6-loopback\n"
	names := described.Name
	if described.Network.Domain != "" {
		names = described.Name + "." + described.Network.Domain + " " + described.Name
	}
	for _, address := range described.Network.Addresses {
		text += fmt.Sprintf("%s\t%s\n", address, names)
	}
	return text
}
