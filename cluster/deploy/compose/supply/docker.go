package supply

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/config/machine"
	"github.com/ciaocloud/ciao/cluster/internal/imagearchive"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// docker runs the user's docker program, so that their context, builder and credentials apply.
type docker struct {
	machine  machine.Machine
	platform string    // of the image being prepared, such as linux/amd64
	output   io.Writer // of builds and pulls
	pulled   []string  // names that the engine did not have before a pull
	environ  []string  // extra variables, for build secrets
	buildKit bool      // BuildKit must be turned on
}

const (
	queryTimeout = time.Minute
	stopGrace    = 5 * time.Second
)

// needDocker makes s.docker usable, or says why it is not.
func (s *Supply) needDocker(ctx context.Context) error {
	if s.docker != nil {
		return nil
	}
	switch {
	case machine.IsUpload(s.machine):
		return errors.New("the web UI has none")
	case s.machine.Command(ctx, "docker").Err != nil:
		return errNoDocker
	}
	d := &docker{machine: s.machine, output: s.options.Progress, environ: s.project.BuildEnv}
	if _, err := d.query(ctx, "version"); err != nil {
		return d.explainUnusable(ctx, err)
	}
	s.docker = d
	return nil
}

func (d *docker) command(ctx context.Context, args ...string) *exec.Cmd {
	command := d.machine.Command(ctx, "docker", args...)
	// attestations have timestamps, and nodes do not read them
	command.Env = append(command.Env, "BUILDX_NO_DEFAULT_ATTESTATIONS=1", "DOCKER_CLI_HINTS=false")
	if d.buildKit {
		command.Env = append(command.Env, "DOCKER_BUILDKIT=1")
	}
	command.WaitDelay = stopGrace
	return command
}

// pipe runs a command that prints data. Its error is Docker's last message.
func (d *docker) pipe(ctx context.Context, out io.Writer, args ...string) error {
	var said bytes.Buffer
	command := d.command(ctx, args...)
	command.Stdout, command.Stderr = out, &said
	err := command.Run()
	if err == nil || ctx.Err() != nil {
		return context.Cause(ctx)
	}
	message := strings.TrimSpace(said.String())
	message = message[strings.LastIndexByte(message, '\n')+1:]
	return fmt.Errorf("docker %s: %.300s", args[0], terminal.Printable(cmp.Or(message, err.Error())))
}

func (d *docker) query(ctx context.Context, args ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, queryTimeout, fmt.Errorf("docker %s: %w: no response in %s", args[0], cluster.ErrTimeout, queryTimeout))
	defer cancel()
	var out bytes.Buffer
	err := d.pipe(ctx, &out, args...)
	return out.Bytes(), err
}

// show runs a long command whose output is the user's progress.
func (d *docker) show(ctx context.Context, input io.Reader, args ...string) error {
	command := d.command(ctx, args...)
	if args[0] == "build" {
		command.Env = append(command.Env, d.environ...)
	}
	command.Stdin, command.Stdout, command.Stderr = input, d.output, d.output
	if err := command.Run(); err != nil {
		return cmp.Or(context.Cause(ctx), fmt.Errorf("docker %s failed (%w); its output above says why", args[0], err))
	}
	return nil
}

// localImage is the output of docker image inspect.
type localImage struct {
	ID           string `json:"Id"`
	OS           string `json:"Os"`
	Architecture string
	RepoTags     []string
	Config       map[string]any
	RootFS       struct{ Layers []string }
	Created      string
	Metadata     struct{ LastTagTime string }

	flags []string // select this variant of a multi-platform image
}

// inspectVariant prefers the cluster's variant of an image. The containerd image store keeps
// several under one id, and describes the host's, or none, unless it is asked (Docker 28.1).
func (d *docker) inspectVariant(ctx context.Context, reference string) (localImage, error) {
	image, err := d.inspect(ctx, reference)
	if err != nil || image.platform() == d.platform {
		return image, err
	}
	variant, err := d.inspect(ctx, reference, "--platform="+d.platform)
	if err != nil { // it has no such variant, or Docker has no such flag
		return image, context.Cause(ctx)
	}
	variant.ID = image.ID // docker save does not resolve the variant's own
	return variant, nil
}

func (d *docker) inspect(ctx context.Context, reference string, flags ...string) (localImage, error) {
	out, err := d.query(ctx, slices.Concat([]string{"image", "inspect"}, flags, []string{"--", reference})...)
	if err != nil {
		return localImage{}, err
	}
	var found []localImage
	if err := json.Unmarshal(out, &found); err != nil || len(found) != 1 || found[0].ID == "" {
		return localImage{}, fmt.Errorf("docker image inspect did not describe %s", reference)
	}
	found[0].flags = flags
	return found[0], nil
}

func (i localImage) platform() string { return i.OS + "/" + i.Architecture }

// fingerprint covers the layers and settings. The id would also change with the timestamps
// of the build itself.
func (i localImage) fingerprint() string {
	delete(i.Config, "Image") // the legacy builder's previous step
	i.dropBuildLabel()
	text, _ := json.Marshal([]any{i.platform(), i.Config, i.RootFS.Layers})
	return fmt.Sprintf("%x", sha256.Sum256(text))
}

// built reports whether a client has built the image for a project.
func (i localImage) built() bool {
	labels, _ := i.Config["Labels"].(map[string]any)
	return labels[imagearchive.BuildLabel] != nil
}

// dropBuildLabel removes the build label from the image's configuration, so that the image still
// matches an upload from a client that set no label.
func (i localImage) dropBuildLabel() {
	if !i.built() {
		return
	}
	labels := i.Config["Labels"].(map[string]any)
	delete(labels, imagearchive.BuildLabel)
	switch _, printsEmptyFields := i.Config["OnBuild"]; {
	case len(labels) > 0:
	case printsEmptyFields:
		i.Config["Labels"] = nil
	default:
		delete(i.Config, "Labels")
	}
}

// offer records a local image for upload. It runs docker save only if the cluster lacks the image.
func (s *Supply) offer(ctx context.Context, c *content, kind string, image localImage) error {
	if image.OS == "" { // https://github.com/moby/moby/issues/49784
		return fmt.Errorf("%w: your Docker cannot describe the image, as happens before version 29.1.2 when it shares layers with a loaded one; "+
			"upgrade Docker, or remove the image and its base image, and try again", cluster.ErrUnavailable)
	}
	if image.platform() != s.docker.platform {
		return fmt.Errorf("%w: the image is for %s, and the cluster runs %s; use an image that exists for that, or select other nodes with platform", cluster.ErrInvalid, image.platform(), s.docker.platform)
	}
	switch c.request.Origin = kind + image.fingerprint(); {
	case s.reuse(c):
		return nil
	case s.options.DryRun:
		s.addUnknown(c)
		return nil
	}
	err := s.spool(c, func(w io.Writer) error {
		return s.docker.pipe(ctx, writerFunc(func(data []byte) (int, error) {
			s.options.Meter.Show("saving "+c.request.Name, c.request.Bytes, 0)
			return w.Write(data)
		}), slices.Concat([]string{"save"}, image.flags, []string{"--", image.ID})...)
	})
	if err == nil {
		s.add(c)
	}
	return err
}
