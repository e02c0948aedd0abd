package install_test

//test:race release

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"
	engine "github.com/docker/docker/client"
	"golang.org/x/sync/errgroup"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
	"github.com/ciaocloud/ciao/cluster/node/driver/container/localimage"
	"github.com/ciaocloud/ciao/internal/pidfd"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/internal/statefile"
	"github.com/ciaocloud/ciao/singlevm/e2e/machinetest"
)

// busybox is the image that edge tests run. The test machine has no registry.
const busybox = "busybox:1.36"

// edgeLimit is a deadline that only a hang reaches.
const edgeLimit = 50 * time.Second

// dockerEngine connects to the engine that all computers share, and gives it the image.
func dockerEngine(t testing.TB) *engine.Client {
	t.Helper()
	docker, err := engine.NewClientWithOpts(engine.FromEnv, engine.WithAPIVersionNegotiation())
	require.NoError(t, err)
	t.Cleanup(func() { docker.Close() })
	require.NoError(t, localimage.Busybox(t.Context(), docker, busybox))
	return docker
}

// inEngine returns the engine's containers, running or not, whose command has a text.
func inEngine(t testing.TB, docker *engine.Client, text string) []container.Summary {
	t.Helper()
	all, err := docker.ContainerList(t.Context(), container.ListOptions{All: true})
	require.NoError(t, err)
	return slices.DeleteFunc(all, func(c container.Summary) bool { return !strings.Contains(c.Command, text) })
}

// outcome is the result of a command.
type outcome struct {
	out, err string
	code     int
}

// try runs `ciao edge` on the machine.
func (c computer) try(args ...string) outcome {
	var out, complaint bytes.Buffer
	ctx, cancel := context.WithTimeout(c.t.Context(), edgeLimit)
	defer cancel()
	command := c.command(ctx, append([]string{"edge"}, args...)...)
	command.Stdout, command.Stderr = &out, &complaint
	defer func(begun time.Time) {
		if took := time.Since(begun); took > 2*time.Second {
			c.t.Logf("%s: %.60s took %.1f s", c.name, strings.Join(args, " "), took.Seconds())
		}
	}(time.Now())
	if err := command.Run(); command.ProcessState == nil {
		return outcome{err: err.Error(), code: -1}
	}
	return outcome{out.String(), complaint.String(), command.ProcessState.ExitCode()}
}

// edge is try for a command that must succeed.
func (c computer) edge(args ...string) string {
	c.t.Helper()
	o := c.try(args...)
	if o.code != 0 {
		c.t.Fatalf("ciao edge %s on %s: exit code %d\n%s%s", strings.Join(args, " "), c.name, o.code, o.out, o.err)
	}
	return o.out
}

// edgeRefuses wants an exit code, and an error that says something.
func (c computer) edgeRefuses(code int, says string, args ...string) {
	c.t.Helper()
	o := c.try(args...)
	c.t.Logf("%s: %s", c.name, o.err)
	if o.code != code || !strings.Contains(o.err, says) {
		c.t.Fatalf("ciao edge %s on %s: exit code %d, want %d and %q", strings.Join(args, " "), c.name, o.code, code, says)
	}
}

// inParallel runs a `ciao edge` command on each machine.
func inParallel(t testing.TB, machines []computer, args func(computer) []string) {
	t.Helper()
	var group errgroup.Group
	for _, c := range machines {
		group.Go(func() error {
			if o := c.try(args(c)...); o.code != 0 {
				return fmt.Errorf("ciao edge %s on %s: %+v", args(c)[0], c.name, o)
			}
			return nil
		})
	}
	require.NoError(t, group.Wait())
}

// items runs a `ciao edge` command whose result is a list.
func items[T any](c computer, command string, args ...string) []T {
	c.t.Helper()
	var list api.List[T]
	require.NoError(c.t, json.Unmarshal([]byte(c.edge(append([]string{command, "-o", "json"}, args...)...)), &list))
	return list.Items
}

// containers returns what the member lists, by name.
func (c computer) containers() map[string]edgeapi.Status {
	c.t.Helper()
	all := map[string]edgeapi.Status{}
	for _, one := range items[edgeapi.Status](c, "list") {
		all[one.Name] = one
	}
	return all
}

// eventually is machinetest.Eventually for conditions that cost a process.
func eventually(t testing.TB, what string, holds func() bool) {
	t.Helper()
	machinetest.Eventually(t, what, edgeLimit, func() bool {
		if holds() {
			return true
		}
		<-time.After(100 * time.Millisecond)
		return false
	})
}

// knows waits until the member has heard of the others.
func (c computer) knows(others ...computer) {
	c.t.Helper()
	eventually(c.t, c.name+" knows the others", func() bool {
		known := strings.Fields(c.edge("members", "-f", "{{.address}}"))
		return !slices.ContainsFunc(others, func(o computer) bool { return !slices.Contains(known, o.address) })
	})
}

// logs waits until a container has printed a text.
func (c computer) logs(name, text string) {
	c.t.Helper()
	var last outcome
	defer func() {
		if c.t.Failed() {
			c.t.Logf("the log of %s: %+v", name, last)
		}
	}()
	eventually(c.t, name+" prints "+text, func() bool {
		last = c.try("logs", name)
		return strings.Contains(last.out, text)
	})
}

// daemon returns the process of one of the machine's daemons.
func (c computer) daemon(name string) pidfd.ID {
	c.t.Helper()
	id, err := statefile.ReadJSON[pidfd.ID](filepath.Join(c.Root, "var/lib/ciao/daemons", name+".pid"))
	require.NoError(c.t, err)
	return id
}

func (c computer) number() string { return strings.TrimPrefix(c.name, "node-") }

// inside runs a script in the machine's network namespace.
func (c computer) inside(script string) {
	c.t.Helper()
	shell(c.t, `nsenter --net=/run/netns/machine-$1 sh -ec "$2"`, c.number(), script)
}

// movesTo replaces the machine's address, as a DHCP client does.
func (c computer) movesTo(address string) {
	c.t.Helper()
	c.inside("ip addr flush dev eth0; ip addr add " + address + "/24 dev eth0; ip route add default via 10.77.0.254")
}

// cluster runs a command as the operator of the member's own cluster.
func (c computer) cluster(args ...string) {
	c.t.Helper()
	how, _ := c.Operator() // the command reports what is missing
	shell(c.t, `exec nsenter "$@"`, slices.Concat([]string{
		"--net=/run/netns/machine-" + c.number(), "../../bin/ciao", "--controller", how.Controller, "--cert", how.Certificate, "--ca-cert", how.CA,
	}, args)...)
}

// files lists what ciao has written on the machine.
func (c computer) files() (names []string) {
	for _, pattern := range []string{"etc/*", "var/lib/*"} {
		found, _ := filepath.Glob(filepath.Join(c.Root, pattern)) // the pattern is valid
		names = append(names, found...)
	}
	return names
}

// requestFile writes a file, and returns its name.
func requestFile(t testing.TB, text string) string {
	name := filepath.Join(t.TempDir(), "request.yml")
	require.NoError(t, os.WriteFile(name, []byte(text), 0o600))
	return name
}

// serves waits until a container answers at its first published port.
func serves(t testing.TB, c edgeapi.Status, text string) {
	t.Helper()
	if c.State != string(cluster.Active) || len(c.Ports) == 0 {
		t.Fatalf("no active container with a port: %+v", c)
	}
	browser := http.Client{Timeout: 2 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	eventually(t, c.Name+" serves "+text, func() bool {
		response, err := browser.Get(fmt.Sprintf("http://%s:%d", c.Member, c.Ports[0].Published))
		if err != nil {
			return false
		}
		defer response.Body.Close()
		body, _ := io.ReadAll(response.Body) // a partial one is retried
		return strings.Contains(string(body), text)
	})
}
