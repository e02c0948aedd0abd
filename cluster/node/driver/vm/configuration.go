package vm

import (
	"archive/tar"
	"errors"
	"fmt"
	"os"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/ccloudvm/seed"
	"github.com/ciaocloud/ciao/cluster"
)

// secretsSerial is the serial number of the disk with the secrets.
const secretsSerial = "ciao-secrets"

// configure adds the workload's files and environment to a seed, and has the guest unpack its
// secrets.
func configure(s seed.Seed, spec cluster.WorkloadSpec) (seed.Seed, error) {
	setup := seed.Setup{Environment: spec.EnvironmentLines()}
	for _, file := range spec.Files {
		setup.Files = append(setup.Files, seed.File{Path: file.Target, Content: file.Bytes(), Mode: file.Permissions()})
	}
	if len(spec.Secrets) > 0 {
		setup.SecretsDisk = secretsSerial
	}
	image := spec.Image
	if spec.BootsFromVolume() && len(spec.Volumes) > 0 {
		image = spec.Volumes[0].Image
	}
	setup.Tiny = image == "tiny"
	return s.With(setup)
}

// withSecretsDisk calls open with the path of a tar archive of a directory. The archive is an
// anonymous file in memory, so it disappears with the last process that has it open.
func withSecretsDisk(directory string, open func(path string)) error {
	fd, err := unix.MemfdCreate(secretsSerial, unix.MFD_CLOEXEC)
	if err != nil {
		return fmt.Errorf("create the disk for secrets: %w", err)
	}
	disk := os.NewFile(uintptr(fd), secretsSerial)
	defer disk.Close()
	archive := tar.NewWriter(disk)
	if err := errors.Join(archive.AddFS(os.DirFS(directory)), archive.Close()); err != nil {
		return fmt.Errorf("write the disk for secrets: %w", err)
	}
	open("/proc/self/fd/" + strconv.Itoa(fd))
	return nil
}
