package runner

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/bat"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// With these variables, the test binary replaces ccloudvm, and runs the real worker without a VM.
const (
	fakeAccelerator = "BAT_TEST_ACCELERATOR"
	fakeFault       = "BAT_TEST_FAULT"
)

func TestMain(m *testing.M) {
	if accelerator := os.Getenv(fakeAccelerator); accelerator != "" {
		switch os.Args[1] {
		case "workloads":
			fmt.Printf(`{"host": {"accelerator": %q, "needs_memory_mib": 1, "free_memory_mib": 9, "free_disk_mib": 99999}}`, accelerator)
			os.Exit(0)
		case "run":
			os.Exit(fakeGuest(os.Args[slices.Index(os.Args, "--")+2:]))
		}
	}
	os.Exit(m.Run())
}

func fakeGuest(args []string) int {
	if os.Getenv(fakeFault) == "boot" {
		return 8
	}
	c := &command{suites: guestSuites(), streams: terminal.Standard()}
	c.connect = func(context.Context, func(string, string)) (*bat.Cluster, error) { return nil, nil }
	logged := make(chan struct{})
	c.journal = func(_ context.Context, each func(string)) { each("the launcher starts\n"); close(logged) }
	c.startCluster = func(context.Context) error {
		if <-logged; os.Getenv(fakeFault) == "cluster" {
			return errors.New("no cluster")
		}
		return nil
	}
	return c.main(context.Background(), args[1:])
}

func guestSuites() []bat.Suite {
	pass := func(context.Context, *bat.T) {}
	return []bat.Suite{{Name: "s", Tests: []bat.Test{
		{Name: "First", Quick: true, Run: pass},
		{Name: "Fails", Run: func(_ context.Context, t *bat.T) { t.Errorf("wrong") }},
		{Name: "Skips", Run: func(_ context.Context, t *bat.T) { t.Skipf("no moon") }},
		{Name: "Crashes", Run: func(context.Context, *bat.T) { os.Exit(255) }},
		{Name: "Last", Run: pass},
	}}}
}

func TestRunInVMs(t *testing.T) {
	self, err := os.Executable()
	require.NoError(t, err)
	for name, tt := range map[string]struct {
		accelerator, fault, flags string
		code                      int
		red                       []string
		summary, says             string
	}{
		"emulation runs the quick tests":    {"tcg", "", "", 0, nil, "1 passed, 0 failed, 4 skipped", "left out 4 of 5 tests"},
		"KVM runs all":                      {"kvm", "", "--skip Crashes|Fails|Skips", 0, nil, "2 passed, 0 failed, 3 skipped", ""},
		"a skip fails":                      {"kvm", "", "--run First|Skips", 1, []string{"s/Skips"}, "1 passed, 1 failed, 0 skipped", ""},
		"a policy allows a skip":            {"tcg", "", "--policy p.yaml --skip Crashes|Fails", 0, nil, "2 passed, 0 failed, 3 skipped", ""},
		"a policy forbids the quick run":    {"tcg", "", "--policy p.yaml --quick", 1, []string{"s/Last"}, "1 passed, 1 failed, 3 skipped", ""},
		"a failure can be repeated":         {"tcg", "", "--run First|Fails --time-scale 2", 1, []string{"s/Fails"}, "1 passed, 1 failed, 0 skipped", "--vms 1 --keep --time-scale 2 --run '^(s/Fails)$' --logs logs/repeat"},
		"a crash keeps the earlier results": {"tcg", "", "--run First|Crashes|Last", 1, []string{"s/Crashes", "bat/VM"}, "1 passed, 1 failed, 0 skipped, 1 not run", "vm1 crashed"},
		"another VM goes on after a crash":  {"tcg", "", "--run Crashes|Last --vms 2", 1, []string{"s/Crashes", "bat/VM"}, "1 passed, 1 failed, 0 skipped", "are in logs"},
		"the VM does not start":             {"tcg", "boot", "", 2, []string{"bat/Setup"}, "", "vm1 did not start"},
		"the cluster does not start":        {"tcg", "cluster", "--run . --vms 2", 2, []string{"bat/Setup"}, "", "no cluster"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			t.Setenv(fakeAccelerator, tt.accelerator)
			t.Setenv(fakeFault, tt.fault)
			const policy = "skips: [{test: s/Skips, reason: r}, {test: s/Fails, reason: r}, {test: s/Crashes, reason: r}]"
			require.NoError(t, os.WriteFile("p.yaml", []byte(policy), 0o644))
			var out, said bytes.Buffer
			c := &command{version: "v1", suites: guestSuites(), ccloudvm: self, streams: terminal.Streams{Out: &out, Err: &said}}
			code := c.main(t.Context(), strings.Fields("--junit r.xml --parallel 1 --logs logs --vms 1 "+tt.flags))
			if code != tt.code || !strings.HasSuffix(strings.TrimSpace(out.String()), tt.summary) || !strings.Contains(said.String(), tt.says) {
				t.Errorf("exit code %d\n%s%s", code, &out, &said)
			}
			if diff := cmp.Diff(tt.red, red(t)); diff != "" {
				t.Errorf("the report's failures differ (-want +got):\n%s", diff)
			}
			if journal, _ := os.ReadFile(filepath.Join("logs", "vm1"+journalSuffix)); tt.fault == "" && string(journal) != "the launcher starts\n" {
				t.Errorf("the journal is %q", journal)
			}
		})
	}
}

func TestSilentVMIsStopped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		out, guest := io.Pipe()
		var cause error
		v := &vm{name: "vm1", stop: func(err error) { cause = err; guest.Close() }}
		began := time.Now()
		time.AfterFunc(time.Hour, func() { fmt.Fprintln(guest, "{}") }) // a first set-up takes long
		v.read(out, io.Discard)
		if took := time.Since(began); took != time.Hour+silenceLimit || !strings.Contains(cause.Error(), "vm1 hung") {
			t.Errorf("after %v: %v", took, cause)
		}
	})
}

func TestVMsFitTheHost(t *testing.T) {
	const plenty = 1 << 20
	for _, tt := range []struct {
		accelerator, asked         string
		cores, tests, memory, disk int
		want                       string
	}{
		{"tcg", "auto", 2, 190, plenty, plenty, "2 × 1"},
		{"tcg", "auto", 64, 190, plenty, plenty, "4 × 1"},
		{"tcg", "auto", 8, 1, plenty, plenty, "1 × 1"},
		{"tcg", "auto", 8, 190, 11000, plenty, "2 × 1"},
		{"tcg", "auto", 8, 190, plenty, setUpDiskMiB + diskPerVMMiB, "1 × 1"},
		{"kvm", "auto", 8, 190, plenty, plenty, "1 × 4"},
		{"kvm", "3", 2, 190, plenty, plenty, "3 × 1"},
		{"tcg", "auto", 2, 190, 4999, plenty, "needs 5000 MiB of memory, and this machine has 4999"},
		{"kvm", "3", 8, 190, 11000, plenty, "smaller --vms"},
		{"kvm", "auto", 8, 190, plenty, 100, "disk space"},
	} {
		vms, cpus, err := host{tt.accelerator, 5000, tt.memory, tt.disk}.fit(tt.asked, tt.cores, tt.tests)
		if got := fmt.Sprintf("%d × %d: %v", vms, cpus, err); !strings.Contains(got, tt.want) {
			t.Errorf("%+v: got %s", tt, got)
		}
	}
}
