package install

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strconv"

	engine "github.com/docker/docker/client"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/node/driver/vm"
	"github.com/ciaocloud/ciao/internal/diskspace"
	"github.com/ciaocloud/ciao/internal/hint"
	"github.com/ciaocloud/ciao/internal/packages"
)

// installCommand is what a user runs to install what is missing.
func installCommand() string { return hint.Sudo(hint.Program("singlevm") + " install") }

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
		if err := need.Check(ctx, installCommand()); err != nil && !need.Optional {
			problems = append(problems, fmt.Errorf("%w: %w", cluster.ErrNotFound, err))
		}
	}
	problems = append(problems, m.checkEngine(ctx), HasSpace(m.file("var/lib"), neededSpace))
	for _, port := range ports {
		problems = append(problems, portFree(port))
	}
	return errors.Join(problems...)
}

// checkEngine checks the engine that the daemons will use: that of the cluster file, or on a new
// machine that of DOCKER_HOST.
func (m Machine) checkEngine(ctx context.Context) error {
	settings, _ := config.Load(m.ClusterFile()) // a new machine has none
	host := cmp.Or(settings.Launcher.Docker, os.Getenv(engine.EnvOverrideHost), engine.DefaultDockerHost)
	docker, err := engine.NewClientWithOpts(engine.WithTLSClientConfigFromEnv(), engine.WithHost(host), engine.WithAPIVersionNegotiation())
	if err != nil {
		return fmt.Errorf("%w: the address of the Docker Engine, from DOCKER_HOST or launcher.docker: %w", cluster.ErrInvalid, err)
	}
	defer docker.Close()
	return EngineAnswers(ctx, docker)
}

// checkNode is like check, for a machine that will carry tenants' networks.
func (m Machine) checkNode(ctx context.Context, ports ...int) error {
	if os.Geteuid() != 0 {
		return errNotRoot
	}
	return errors.Join(tryFeatures(nodeFeatures()), m.check(ctx, ports...))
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
		return fmt.Errorf("%w: port %d is in use (%w): `%s` shows the process; if it is singlevm, run `%s cleanup`",
			cluster.ErrConflict, port, err, hint.Sudo("ss -ltnp"), hint.Sudo(hint.Program("singlevm")))
	}
	return nil
}
