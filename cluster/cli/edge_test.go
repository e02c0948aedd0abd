//go:build linux && !clientonly

package cli_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
	"github.com/ciaocloud/ciao/cluster/internal/foreign"
)

func TestEdgeRunReadsItsLine(t *testing.T) {
	t.Setenv("ZONE", "a")
	for line, want := range map[string]edgeapi.Container{
		"-cpuClass 1 -cpus 2 -memory 256 -p 8080:80 -n web nginx": {
			Name: "web", Image: "nginx", CPUs: 2 * cluster.VCPU, MemoryMiB: 256, CPUClass: edgeapi.High,
			Ports: []cluster.PortSpec{{Port: 80, Published: 8080}},
		},
		"-cc low -c 0.5 -m 1g -p 53/udp dns": {
			Image: "dns", CPUs: cluster.VCPU / 2, MemoryMiB: 1024, Ports: []cluster.PortSpec{{Port: 53, Protocol: cluster.UDP}},
		},
		"-e ZONE --env A=b=c,d redis":  {Image: "redis", Environment: map[string]string{"ZONE": "a", "A": "b=c,d"}},
		"redis --port 7000 -m 1 -- -h": {Image: "redis", Args: []string{"--port", "7000", "-m", "1", "--", "-h"}},
		"redis -- cat x.yml --dry-run": {Image: "redis", Args: []string{"cat", "x.yml", "--dry-run"}},
	} {
		got := decode[foreign.Request](t, works(t, append([]string{"edge", "run", "--dry-run", "-o", "json"}, strings.Fields(line)...)...))
		if diff := cmp.Diff([]edgeapi.Container{want.WithDefaults()}, got.Containers); diff != "" {
			t.Errorf("%s (-want +got):\n%s", line, diff)
		}
	}
}

func TestEdgeDryRunPrintsARequestFile(t *testing.T) {
	parallel(t)
	printed := works(t, "edge", "run", "../../examples/edge-request.yml", "-e", "A=1", "--dry-run", "-o", "yaml")
	if again := works(t, "edge", "run", file(t, printed), "--dry-run", "-o", "yaml"); again != printed || strings.Count(printed, "A: ") != 2 {
		t.Errorf("printed\n%s\nand then\n%s", printed, again)
	}
}

func TestEdgeRefusals(t *testing.T) {
	parallel(t)
	token := "ciao1." + strings.Repeat("0", 64) + "." + strings.Repeat("A", 32)
	for _, test := range []struct {
		line string
		code int
		says string
	}{
		{"edge join 192.0.2.2 192.0.2.1", 2, "`ciao edge token` on a member"},
		{"edge join 192.0.2.1", 2, "`ciao edge token` on a member"},
		{"edge join 192.0.2.1 -", 2, "missing or incomplete"},
		{"edge join " + token + " 192.0.2.1", 2, "must be the last argument"},
		{"edge join first.example " + token, 2, "first.example cannot be a member's address"},
		{"edge create 127.0.0.1", 2, "cannot be a member's address"},
		{"edge create --cpus 1.5", 2, "a whole number, or all"},
		{"edge create --cpu-class fast", 2, "use low or high"},
		{"edge run --count 0 nginx", 2, "at least 1"},
		{"edge run -p 80:http nginx", 2, "--publish"},
		{"edge run -e NO_SUCH_VARIABLE nginx", 2, "write NAME=VALUE"},
		{"edge run request.yml --memory 64", 2, "--memory applies to an image"},
		{"edge run missing.yml", 3, "missing.yml"},
		{"edge run nginx", 3, "`ciao edge create`"},
		{"edge list --context staging", 2, "only the machine that it runs on"},
	} {
		refuses(t, test.code, slices.Insert(strings.Fields(test.line), 1, "--root", t.TempDir()), test.says)
	}
}
