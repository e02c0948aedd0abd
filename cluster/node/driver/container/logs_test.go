package container_test

import (
	"bytes"
	"fmt"
	"io"
	"strings"
	"testing"

	engine "github.com/docker/docker/api/types/container"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/container"
	"github.com/ciaocloud/ciao/cluster/node/driver/shim"
	"github.com/ciaocloud/ciao/internal/require"
)

func (n *node) logs(t *testing.T, id string, follow bool) string {
	t.Helper()
	var text bytes.Buffer
	require.NoError(t, n.driver.Logs(t.Context(), id, -1, follow, &text))
	return text.String()
}

func TestLogsKeepBytes(t *testing.T) {
	require.Docker(t)
	require.Root(t)
	n := newNode(t, "")
	long := func(size int) string { return strings.Repeat("x", size) }
	instance := n.instance(t, `x() { head -c $1 /dev/zero | tr '\000' x; }
printf 'caf\351 \000\377\r\n'; x 16383; echo 'é!'; x 16384; echo; echo; x 16383; echo; x 20000`)
	want := "caf\xe9 \x00\xff\r\n" + long(16383) + "é!\n" + long(16384) + "\n\n" + long(16383) + "\n" + long(20000)
	n.run(t, instance)
	for _, follow := range []bool{true, false} {
		if got := n.logs(t, instance.ID, follow); got != want {
			t.Errorf("follow %t: %q", follow, strings.ReplaceAll(got, long(100), ""))
		}
	}
}

// Block-buffered output nearly always ends in an unfinished line, which must not appear early.
func TestFollowingFastOutput(t *testing.T) {
	require.Docker(t)
	require.Root(t)
	n := newNode(t, "")
	instance := n.instance(t, `for i in $(seq 0 29); do seq $((i*1000+1)) $((i*1000+1000)); usleep 20000; done | dd obs=1021 2>/dev/null`)
	var want strings.Builder
	for i := range 30_000 {
		fmt.Fprintln(&want, i+1)
	}
	n.run(t, instance)
	if got := n.logs(t, instance.ID, true); got != want.String() {
		t.Errorf("%d bytes, want %d, in order", len(got), want.Len())
	}
}

// stalled runs a function in its first Write.
type stalled struct {
	bytes.Buffer
	during func()
}

func (s *stalled) Write(data []byte) (int, error) {
	if during := s.during; during != nil && len(data) > 0 {
		s.during = nil
		during()
	}
	return s.Buffer.Write(data)
}

func TestSlowFollower(t *testing.T) {
	require.Docker(t)
	require.Root(t)
	n := newNode(t, "")
	padding := strings.Repeat("x", 1000)
	for lines, missed := range map[int]bool{5000: false, 13_000: true} { // one rotation, and three
		instance := n.instance(t, fmt.Sprintf(`trap 'seq %d | sed s/$/%s/; exit' TERM; echo 0; while :; do sleep 1 & wait $!; done`, lines, padding))
		n.run(t, instance)
		out := &stalled{during: func() { require.NoError(t, n.driver.Stop(t.Context(), instance.ID, patient)) }}
		require.NoError(t, n.driver.Logs(t.Context(), instance.ID, -1, true, out))
		rest, announced := strings.CutPrefix(strings.TrimPrefix(out.String(), "0\n"), shim.Missed)
		var all strings.Builder
		for i := range lines {
			fmt.Fprintf(&all, "%d%s\n", i+1, padding)
		}
		if announced != missed || (rest != all.String()) != missed || len(rest) < 1<<20 || !strings.HasSuffix(all.String(), rest) {
			t.Errorf("%d lines: %d of %d bytes, a gap is announced: %t", lines, len(rest), all.Len(), announced)
		}
	}
}

// The follower connects when the program has ended.
func TestWholeLog(t *testing.T) {
	require.Slow(t)
	require.Docker(t)
	require.Root(t)
	n := newNode(t, "")
	for script, want := range map[string]error{
		"head -c 14000000 /dev/zero":                nil,
		"head -c 16100000 /dev/zero":                driver.ErrLogIncomplete,
		"yes $(printf %0200d 0) | head -c 14000000": driver.ErrLogIncomplete, // with the framing of each line
	} {
		instance := n.instance(t, script)
		instance.Spec.OnExit = cluster.RunOnce
		n.run(t, instance)
		require.NoError(t, n.driver.Logs(t.Context(), instance.ID, 0, true, io.Discard))
		var out bytes.Buffer
		err := n.driver.Logs(t.Context(), instance.ID, driver.WholeLog, true, &out)
		if err != want || err == nil && !bytes.Equal(out.Bytes(), make([]byte, 14e6)) {
			t.Errorf("%s: %d bytes, %v", script, out.Len(), err)
		}
	}
}

// Containers of earlier releases log with json-file.
func TestLogsOfJSONFile(t *testing.T) {
	require.Docker(t)
	require.Root(t)
	n := newNode(t, "")
	id := n.instance(t, "").ID
	made, err := n.engine.ContainerCreate(t.Context(), &engine.Config{
		Image:  busybox,
		Cmd:    []string{"sh", "-c", `head -c 20000 /dev/zero | tr '\000' x; echo; printf end`},
		Labels: map[string]string{container.LabelCluster: n.config.Cluster, container.LabelNode: n.config.Node, container.LabelInstance: id},
	}, &engine.HostConfig{NetworkMode: "none", LogConfig: engine.LogConfig{Type: "json-file"}}, nil, nil, container.Name(n.config.Node, id))
	require.NoError(t, err)
	require.NoError(t, n.engine.ContainerStart(t.Context(), made.ID, engine.StartOptions{}))
	if got := n.logs(t, id, true); got != strings.Repeat("x", 20000)+"\nend" {
		t.Errorf("%q", strings.ReplaceAll(got, "xxxxxxxxxx", ""))
	}
}
