package install

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"time"

	engine "github.com/docker/docker/client"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/driver/vm"
	"github.com/ciaocloud/ciao/internal/diskspace"
	"github.com/ciaocloud/ciao/internal/packages"
)

// installCommand is what a user runs to install what is missing.
const installCommand = "singlevm install"

// neededSpace is the free space without which nothing is begun, in bytes.
const neededSpace = 512 << 20

var errNotRoot = fmt.Errorf("%w: this command changes the machine's daemons and network: run it as root (`sudo ciao …`)", cluster.ErrPermission)

// check refuses what cannot work, with all problems at once, before anything is written. The ports
// are those that daemons are about to listen on.
func (m Machine) check(ctx context.Context, ports ...int) error {
	if os.Geteuid() != 0 {
		return errNotRoot
	}
	var problems []error
	for _, need := range packages.For(packages.Node) {
		if err := need.Check(ctx, installCommand); err != nil && !need.Optional {
			problems = append(problems, fmt.Errorf("%w: %w", cluster.ErrNotFound, err))
		}
	}
	docker, err := engine.NewClientWithOpts(engine.FromEnv, engine.WithAPIVersionNegotiation())
	if err != nil {
		problems = append(problems, fmt.Errorf("%w: the address of the Docker Engine, which DOCKER_HOST gives: %w", cluster.ErrInvalid, err))
	} else {
		defer docker.Close()
		problems = append(problems, EngineAnswers(ctx, docker))
	}
	problems = append(problems, HasSpace(m.file("var/lib"), neededSpace))
	for _, port := range ports {
		problems = append(problems, portFree(port))
	}
	return errors.Join(problems...)
}

// checkCPUModel refuses a misspelt launcher.cpu_model before other machines copy it.
func checkCPUModel(ctx context.Context, settings config.Cluster) error {
	if settings.Launcher.CPUModel == "" {
		return nil
	}
	machines, err := vm.New(vm.Config{
		Instances: settings.Launcher.Directory, Mark: settings.Name, Taps: NoTaps{},
		CPUModel: settings.Launcher.CPUModel, TimeScale: settings.TimeScale,
	})
	if errors.Is(err, cluster.ErrNotFound) { // without QEMU, only the other nodes can tell
		return nil
	} else if err != nil {
		return err
	}
	return machines.CheckCPUModel(ctx)
}

// Of the Docker Engine: how long it may take to answer, and the interface of the oldest one that
// works.
const (
	engineTimeout     = 5 * time.Second
	engineInfoTimeout = time.Minute // the engine runs several programs to answer /info
	oldestAPI         = "1.41"
)

// EngineAnswers refuses a Docker Engine that does not answer, is too old, or cannot isolate.
func EngineAnswers(ctx context.Context, docker *engine.Client) error {
	brief, cancel := context.WithTimeout(ctx, scaled(engineTimeout))
	defer cancel()
	answer, err := docker.Ping(brief)
	if err != nil {
		return fmt.Errorf("%w: the Docker Engine does not answer at %s: start it with `singlevm install` or `systemctl start docker` (%w)", cluster.ErrUnavailable, docker.DaemonHost(), err)
	}
	if packages.Older(answer.APIVersion, oldestAPI) {
		return fmt.Errorf("%w: the Docker Engine has API version %s, but ciao needs %s (Docker 20.10 or newer): upgrade it", cluster.ErrConflict, answer.APIVersion, oldestAPI)
	}
	return engineIsolation(ctx, docker)
}

// engineIsolation refuses an engine whose containers are in a user namespace. They could neither
// set their domain name nor write to their volumes. It also refuses one that would silently ignore
// memory limits.
func engineIsolation(ctx context.Context, docker *engine.Client) error {
	ctx, cancel := context.WithTimeout(ctx, scaled(engineInfoTimeout))
	defer cancel()
	info, err := docker.Info(ctx)
	switch {
	case err != nil:
		return fmt.Errorf("%w: the Docker Engine does not report its settings: check it with `docker info` (%w)", cluster.ErrUnavailable, err)
	case slices.Contains(info.SecurityOptions, "name=rootless"):
		return fmt.Errorf("%w: the Docker Engine at %s is rootless, which ciao does not support: unset DOCKER_HOST, and start the system's engine",
			cluster.ErrConflict, docker.DaemonHost())
	case slices.Contains(info.SecurityOptions, "name=userns"):
		return fmt.Errorf("%w: the Docker Engine uses userns-remap, which ciao does not support: remove it from /etc/docker/daemon.json, and restart Docker",
			cluster.ErrConflict)
	case info.CgroupVersion != "" && !info.MemoryLimit:
		return fmt.Errorf("%w: the kernel's memory cgroup is disabled, so instances cannot be limited: add cgroup_enable=memory to the kernel command line (on a Raspberry Pi, in /boot/firmware/cmdline.txt), and reboot",
			cluster.ErrConflict)
	}
	return nil
}

// neededFiles is more than a cluster has at first.
const neededFiles = 1000

// HasSpace refuses a full disk. The directory need not exist yet.
func HasSpace(directory string, needed uint64) error {
	disk, err := diskspace.Nearest(directory)
	switch free := uint64(disk.Free); {
	case err != nil:
		return err
	case free < needed:
		return fmt.Errorf("%w: the disk of %s has %d MiB left, and %d are needed: make room there", cluster.ErrNoCapacity, disk.Path, free>>20, needed>>20)
	case disk.Inodes > 0 && disk.FreeInodes < neededFiles: // some file systems do not count
		return fmt.Errorf("%w: the disk of %s can take %d more files, and %d are needed (`df -i` shows it): delete some there", cluster.ErrNoCapacity, disk.Path, disk.FreeInodes, neededFiles)
	}
	return nil
}

// portFree refuses a port that somebody else uses.
func portFree(port int) error {
	listener, err := net.Listen("tcp", ":"+strconv.Itoa(port))
	if err == nil {
		err = listener.Close()
	}
	if err != nil {
		return fmt.Errorf("%w: port %d is in use (%w): `ss -ltnp` shows the process; if it is singlevm, run `singlevm cleanup`", cluster.ErrConflict, port, err)
	}
	return nil
}
