package composetest

import (
	"archive/tar"
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/client"
	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/internal/busybox"
	"github.com/ciaocloud/ciao/internal/registrytest"
	"github.com/ciaocloud/ciao/internal/require"
)

// commandLimit guards against a command that never ends.
const commandLimit = 5 * time.Minute

// lastingNetwork is an external network for all Docker Compose projects; `down` does not remove it.
// Docker 20.10 sometimes miscounts a network's endpoints, and then refuses to remove it:
// https://github.com/moby/moby/issues/42119
const lastingNetwork = "lasting"

// unpackCompose fetches Docker Compose v2, which Debian 12 lacks, from Debian 13.
func unpackCompose(t *testing.T) {
	t.Helper()
	if said, err := exec.CommandContext(t.Context(), "../../../internal/tree/unpack-package", "docker-compose", "trixie").CombinedOutput(); err != nil {
		t.Fatalf("unpack Docker Compose: %v\n%s", err, said)
	}
}

// machine has a cluster, a registry and the Docker Engine that both sides use.
type machine struct {
	programs string
	registry *registrytest.Registry
	engine   *client.Client
	busybox  []byte // a root file system, as a tar archive
	config   string // DOCKER_CONFIG, with the registry's login
}

// newMachine sets the cluster up with the programs in bin, or in a directory below it.
func newMachine(t *testing.T, release ...string) *machine {
	require.Docker(t)
	m := &machine{registry: registrytest.Start(t), config: t.TempDir()}
	var err error
	m.programs, err = filepath.Abs("../../../bin")
	require.NoError(t, err)
	t.Setenv("PATH", filepath.Join(m.programs, "docker-compose/usr/libexec/docker/cli-plugins")+":"+os.Getenv("PATH"))
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	t.Setenv("XDG_RUNTIME_DIR", t.TempDir()) // a killed Docker Compose leaves its lock there
	require.Command(t, "docker-compose")
	m.busybox, err = busybox.Archive(t.Context())
	require.NoError(t, err)
	m.engine, err = client.NewClientWithOpts(client.FromEnv, client.WithAPIVersionNegotiation())
	require.NoError(t, err)
	login := base64.StdEncoding.EncodeToString([]byte(registrytest.User + ":" + registrytest.Password))
	require.NoError(t, os.WriteFile(filepath.Join(m.config, "config.json"), fmt.Appendf(nil, `{"auths": {%q: {"auth": %q}}}`, m.registry.Host, login), 0o600))

	must := func(input string, command ...string) string {
		got := (&side{command: command}).run(input)
		if got.code != 0 {
			t.Fatalf("%q exited with %d:\n%s%s", command, got.code, got.output, got.errors)
		}
		return got.output
	}
	t.Log(must("", "docker-compose", "version"))
	_, err = m.engine.NetworkCreate(t.Context(), lastingNetwork, network.CreateOptions{})
	require.NoError(t, err)
	must("", filepath.Join(m.programs, filepath.Join(release...), "singlevm"), "setup")
	must(registrytest.Password, append(m.ciao(), "create", "login", m.registry.Host, "--user", registrytest.User, "--password-stdin")...)
	return m
}

// ciao is the command line of tenant blue.
func (m *machine) ciao() []string {
	return []string{"sh", "-c", `. "$0" && exec "$@"`, "/var/lib/ciao/singlevm/users/blue.env", filepath.Join(m.programs, "ciao")}
}

// side is a copy of a project, with the program that runs it.
type side struct {
	command    []string
	directory  string
	repository string // of its images; the sides share an engine, so each needs its own tags
	variables  []string
	// name returns SERVICE-NUMBER for a container of this side, and otherwise nothing.
	name   func(container.Summary) string
	starts map[string]string // when each container had started at the last observation
	// ids are those of the last observation, and created tells which of them were new.
	ids      map[string]string
	created  map[string]bool
	checkout bool // its directory is compared too
}

func (m *machine) newSide(t *testing.T, project, repository string, command ...string) *side {
	return &side{
		command:    command,
		directory:  filepath.Join(t.TempDir(), project),
		repository: repository + "/" + project,
		// Debian's packages have no BuildKit client for this engine.
		variables: []string{"DOCKER_CONFIG=" + m.config, "DOCKER_BUILDKIT=0", "IMAGE=" + m.registry.Host + "/" + repository + "/" + project + ":latest"},
	}
}

func (m *machine) dockerSide(t *testing.T, project string) *side {
	s := m.newSide(t, project, "docker", "docker-compose")
	write(t, s.directory, "compose.override.yaml", "networks: {default: {external: true, name: "+lastingNetwork+"}}\n", 0o644, 0)
	s.name = func(c container.Summary) string {
		const prefix = "com.docker.compose."
		if labels := c.Labels; labels[prefix+"project"] == project {
			return containerName(labels[prefix+"service"], labels[prefix+"container-number"], labels[prefix+"oneoff"] == "True")
		}
		return ""
	}
	return s
}

func (m *machine) ciaoSide(t *testing.T, project string) *side {
	s := m.newSide(t, project, "ciao", append(m.ciao(), "compose")...)
	s.name = func(c container.Summary) string {
		name, own := strings.CutPrefix(c.Labels["ciao.instance-name"], project+"-")
		if !own {
			return ""
		}
		service, number, _ := strings.Cut(name, "-")
		return containerName(service, number, strings.HasPrefix(number, "run-"))
	}
	return s
}

func containerName(service, number string, oneOff bool) string {
	if oneOff {
		return service + "-run"
	}
	return service + "-" + number
}

// result is how a command has ended.
type result struct {
	code           int
	output, errors string
	task           bool // the command was run or exec
}

// taskMark begins the lines that a task prints, and that tell them from Compose's own.
const taskMark = "task: "

// failed reports whether Compose itself has failed, and not a task.
func (r result) failed() bool { return r.code != 0 && !strings.Contains(r.errors, taskMark) }

func (s *side) run(input string, args ...string) result {
	ctx, cancel := context.WithTimeout(context.Background(), commandLimit)
	defer cancel()
	var output, problems bytes.Buffer
	command := exec.CommandContext(ctx, s.command[0], append(s.command[1:len(s.command):len(s.command)], args...)...)
	command.Dir, command.Env = s.directory, append(os.Environ(), s.variables...)
	command.Stdin, command.Stdout, command.Stderr = strings.NewReader(input), &output, &problems
	if err := command.Run(); command.ProcessState == nil {
		return result{code: -1, errors: err.Error()}
	}
	return result{code: command.ProcessState.ExitCode(), output: output.String(), errors: problems.String()}
}

// push points a side's tag at an image that has the version in /m/image. It also has directories
// with a file each, which fills a volume that is mounted there, and which a mounted folder hides.
func (m *machine) push(t *testing.T, s *side, version int) {
	var layer bytes.Buffer
	w := tar.NewWriter(&layer)
	headers := []tar.Header{
		{Name: "m/", Mode: 0o755},
		{Name: "m/image", Mode: 0o644},
		{Name: "m/data/", Mode: 0o2770, Uid: 1000, Gid: 50},
		{Name: "m/data/seed", Mode: 0o640, Uid: 1000, Gid: 50},
	}
	for _, name := range []string{"assets", "masked", "private", "spool0", "spool1"} {
		headers = append(headers,
			tar.Header{Name: "m/" + name + "/", Mode: 0o750, Uid: 70, Gid: 50},
			tar.Header{Name: "m/" + name + "/blank", Mode: 0o640, Uid: 70, Gid: 50})
	}
	for _, h := range headers {
		var content []byte
		if !strings.HasSuffix(h.Name, "/") && !strings.HasSuffix(h.Name, "/blank") {
			content = fmt.Appendf(nil, "version %d", version)
		}
		h.Size = int64(len(content))
		require.NoError(t, w.WriteHeader(&h))
		_, err := w.Write(content)
		require.NoError(t, err)
	}
	require.NoError(t, w.Close())
	config := fmt.Appendf(nil, `{"os": "linux", "architecture": %q, "config": {"Env": ["PATH=/bin"], "Labels": {"side": %q}}, `+
		`"rootfs": {"type": "layers", "diff_ids": [%q, %q]}}`,
		runtime.GOARCH, s.repository, registrytest.Digest(m.busybox), registrytest.Digest(layer.Bytes()))
	m.registry.Push(t, s.repository+":latest", config, m.busybox, layer.Bytes())
}

// observe asks the engine and the kernel, and neither Compose, what runs and what it sees.
func (m *machine) observe(t *testing.T, s *side, last result) facts {
	f := facts{"exit": fmt.Sprint(last.code)}
	for line := range strings.Lines(last.errors) {
		if last.task && strings.HasPrefix(line, taskMark) {
			f["stderr"] += line
		}
	}
	if last.task {
		f["stdout"] = last.output
	}
	starts, ids := map[string]string{}, map[string]string{}
	s.created = map[string]bool{}
	for name, listed := range m.containers(t, s) {
		if ids[name], s.created[name] = listed.ID, listed.ID != s.ids[name]; listed.State != container.StateRunning {
			continue
		}
		c, err := m.engine.ContainerInspect(t.Context(), listed.ID)
		require.NoError(t, err)
		starts[name] = c.State.StartedAt
		f[name+" runs"], f[name+" started"] = "yes", fmt.Sprint(starts[name] != s.starts[name])
		for _, variable := range c.Config.Env {
			if value, found := strings.CutPrefix(variable, "RELEASE="); found {
				f[name+" RELEASE"] = value
			}
		}
		for _, directory := range []string{"/m", "/run/secrets"} {
			require.NoError(t, f.addFiles(name, fmt.Sprintf("/proc/%d/root", c.State.Pid), directory))
		}
	}
	if s.starts, s.ids = starts, ids; s.checkout {
		require.NoError(t, f.addFiles("checkout", s.directory, "/"))
	}
	return f
}

// containers returns the containers of a side by name, and prefers those that run.
func (m *machine) containers(t *testing.T, s *side) map[string]container.Summary {
	all, err := m.engine.ContainerList(t.Context(), container.ListOptions{All: true})
	require.NoError(t, err)
	own := map[string]container.Summary{}
	for _, c := range all {
		if name := s.name(c); name != "" && own[name].State != container.StateRunning {
			own[name] = c
		}
	}
	return own
}

// addFiles describes a directory of a container, if it exists, with everything below it.
func (f facts) addFiles(container, root, directory string) error {
	return filepath.Walk(root+directory, func(path string, info fs.FileInfo, err error) error {
		if errors.Is(err, fs.ErrNotExist) { // a watch may have deleted it meanwhile
			return nil
		} else if err != nil {
			return err
		}
		switch info.Name() {
		case ".git":
			return fs.SkipDir
		case "compose.override.yaml": // only Docker Compose has it
			return nil
		}
		key, owner := container+" "+strings.TrimPrefix(path, root), info.Sys().(*syscall.Stat_t)
		f[key+" owner"], f[key+" mode"] = fmt.Sprintf("%d:%d", owner.Uid, owner.Gid), info.Mode().String()
		var mount unix.Statfs_t
		var content []byte
		switch {
		case info.Mode()&fs.ModeSymlink != 0:
			f[key+" content"], err = os.Readlink(path)
			return err
		case info.Mode().IsRegular():
			content, err = os.ReadFile(path)
			f[key+" content"] = string(content)
		}
		if err = errors.Join(err, unix.Statfs(path, &mount)); errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if f[key+" access"] = "writable"; mount.Flags&unix.ST_RDONLY != 0 {
			f[key+" access"] = "read-only"
		}
		return err
	})
}
