package container

import (
	"archive/tar"
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/image"
	"github.com/google/uuid"
	oci "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/imagearchive"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

const ownArchitecture = cluster.Architecture(runtime.GOARCH)

// wrongArchitecture is the error for an image that this node cannot run.
func wrongArchitecture(detail string) error {
	return cluster.WithCause(fmt.Errorf("%w: it does not exist for this node's architecture, %s (%.120s); use an image that does, "+
		"or choose other nodes with requirements.architecture (in a Compose file, platform)", cluster.ErrInvalid, ownArchitecture, detail), cluster.CauseArchitecture)
}

// checkArchitecture refuses an image whose program would fail with "exec format error". The engine
// pulls an image that has a single platform whatever that is. Cross-compiled images often state the
// platform of their builder, so the program decides.
func (d *Driver) checkArchitecture(ctx context.Context, spec cluster.WorkloadSpec, found image.InspectResponse) error {
	if imagearchive.RunsOn(oci.Platform{Architecture: found.Architecture}, ownArchitecture) {
		return nil
	}
	header, isELF, err := d.readProgram(ctx, found.ID, programPaths(spec, found))
	if err != nil || isELF && (header.Architecture() == ownArchitecture || emulated(binfmtDirectory, header)) {
		return err
	}
	return wrongArchitecture("it is for " + found.Architecture)
}

// maxSearchPath bounds the directories of an image's PATH that are searched.
const maxSearchPath = 16

// programPaths lists where a container's program may be, and then the shell that runs scripts.
func programPaths(spec cluster.WorkloadSpec, found image.InspectResponse) (paths []string) {
	const shell = "/bin/sh"
	config := found.Config
	if config == nil {
		return []string{shell}
	}
	entrypoint := config.Entrypoint
	if len(spec.Entrypoint) > 0 {
		entrypoint = spec.Entrypoint
	}
	program, search := cmp.Or(slices.Concat(entrypoint, spec.Command, config.Cmd)...), "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
	for _, variable := range slices.Concat(config.Env, environment(spec)) {
		if value, isPath := strings.CutPrefix(variable, "PATH="); isPath {
			search = value
		}
	}
	if path.IsAbs(program) {
		search = "/"
	} else if strings.Contains(program, "/") {
		search = cmp.Or(spec.Directory, config.WorkingDir)
	}
	for _, directory := range strings.SplitN(search, ":", maxSearchPath) {
		paths = append(paths, path.Join("/", directory, program))
	}
	return append(paths, shell)
}

// readProgram returns the header of the first ELF file among an image's paths. It reads them from
// a container that never starts, like those of imageConfigs.
func (d *Driver) readProgram(ctx context.Context, imageID string, paths []string) (header imagearchive.ProgramHeader, isELF bool, err error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), slowCall) // so that the container is removed
	defer cancel()
	name := d.images.configs.prefix() + uuid.NewString()
	config := &container.Config{Image: imageID, Cmd: []string{noCommand}, Labels: d.images.configs.labels()}
	if _, err := d.engine().ContainerCreate(ctx, config, &container.HostConfig{NetworkMode: "none"}, nil, nil, name); cerrdefs.IsNotFound(err) {
		return header, false, nil // containerd's store finds no variant for this machine
	} else if err != nil {
		return header, false, err
	}
	defer func() {
		// If imageConfigs.collect has removed it meanwhile, the files only seemed to be missing.
		if failed := d.engine().ContainerRemove(ctx, name, container.RemoveOptions{RemoveVolumes: true}); failed != nil && !isELF {
			err = fmt.Errorf("%w: read its program: %v", cluster.ErrUnavailable, failed)
		}
	}()
	links := d.linksIn(name)
	for _, candidate := range paths {
		content, _, err := d.engine().CopyFromContainer(ctx, name, links.resolve(ctx, candidate))
		if cerrdefs.IsNotFound(err) {
			continue
		} else if err != nil {
			return header, false, err
		}
		archive := tar.NewReader(content)
		if _, err := archive.Next(); err == nil {
			header, isELF = imagearchive.ReadProgramHeader(archive)
		}
		if content.Close(); isELF {
			break
		}
	}
	return header, isELF, links.err
}

// The kernel's registry of interpreters (Documentation/admin-guide/binfmt-misc.rst).
const binfmtDirectory = "/proc/sys/fs/binfmt_misc"

var binfmtEntry = lazyregexp.New(`(?s)^enabled\n.*\noffset 0\nmagic ([0-9a-f]+)\n(?:mask ([0-9a-f]+)\n)?`)

// emulated reports whether the kernel passes a program to an emulator.
func emulated(directory string, header imagearchive.ProgramHeader) bool {
	entries, _ := os.ReadDir(directory)
	return slices.ContainsFunc(entries, func(entry os.DirEntry) bool {
		text, _ := os.ReadFile(filepath.Join(directory, entry.Name()))
		found := binfmtEntry.FindStringSubmatch(string(text))
		if found == nil {
			return false
		}
		magic, _ := hex.DecodeString(found[1])
		mask, _ := hex.DecodeString(found[2] + strings.Repeat("ff", len(header)))
		for k := range min(len(magic), len(header)) {
			if (header[k]^magic[k])&mask[k] != 0 {
				return false
			}
		}
		return true
	})
}
