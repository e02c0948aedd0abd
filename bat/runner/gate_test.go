package runner

import (
	"bytes"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/bat"
	"github.com/ciaocloud/ciao/bat/suite"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// invoke runs the command line in the current directory, without a cluster.
func invoke(ctx context.Context, suites []bat.Suite, unreachable error, args ...string) (code int, stderr string) {
	var out, problems bytes.Buffer
	c := &command{version: "v1", suites: suites, streams: terminal.Streams{Out: &out, Err: &problems}}
	c.connect = func(context.Context, func(string, string)) (*bat.Cluster, error) { return nil, unreachable }
	return c.main(ctx, append([]string{"--junit", "r.xml", "--tap", "r.tap", "--parallel", "1"}, args...)), problems.String()
}

// red returns the names of the failures and errors in the JUnit report.
func red(t *testing.T) (names []string) {
	t.Helper()
	text, err := os.ReadFile("r.xml")
	require.NoError(t, err)
	var report junitSuites
	require.NoError(t, xml.Unmarshal(text, &report))
	for _, suite := range report.Suites {
		if !slices.Contains(suite.Properties, junitProperty{"bat.version", "v1"}) || !strings.HasPrefix(suite.Timestamp, "2") {
			t.Errorf("suite %s lacks the version or the time: %+v", suite.Name, suite)
		}
		for _, one := range suite.Cases {
			if one.Failure != nil || one.Error != nil {
				names = append(names, suite.Name+"/"+one.Name)
			}
		}
	}
	if len(names) != report.Failures+report.Errors {
		t.Errorf("the report counts %d failures and %d errors, and lists %v", report.Failures, report.Errors, names)
	}
	return names
}

func TestVerdict(t *testing.T) {
	pass := func(context.Context, *bat.T) {}
	suites := []bat.Suite{
		{Name: "one", Tests: []bat.Test{{Name: "Passes", Run: pass}, {Name: "Skips", Run: func(_ context.Context, t *bat.T) { t.Skipf("no moon") }}}},
		{Name: "two", Tests: []bat.Test{{Name: "A", Run: pass}, {Name: "B", Run: pass}}},
	}
	const skips = "skips:\n- {test: one/Skips, reason: r}\n"
	setup := []string{"bat/Setup"}
	for _, test := range []struct {
		name, args, policy string
		code               int
		says               string
		red                []string
	}{
		{"skips pass without a policy", "--skip two/A", "", 0, "", nil},
		{"nothing proved", "--run Skips", "", 1, "proved nothing", []string{"bat/Coverage"}},
		{"an allowed skip", "", skips, 0, "", nil},
		{"a forbidden skip", "", "# none\n", 1, "1 of 4 tests failed: one/Skips", []string{"one/Skips"}},
		{"--suite", "--suite one", skips, 1, "two/A, two/B", []string{"two/A", "two/B"}},
		{"--run", "--run one|A", skips, 1, "two/B", []string{"two/B"}},
		{"--skip", "--skip two/A", skips, 1, "two/A", []string{"two/A"}},
		{"--fail-fast runs nothing then", "--skip two/A --fail-fast", "skips: []", 1, "two/A", []string{"two/A"}},
		{"an allowed suite", "--suite one", skips + "- {test: two, reason: r}", 0, "", nil},
		{"another shard's tests", "--shard 2/2", skips, 0, "", nil},
		{"stale", "", skips + "- {test: two, reason: r}", 1, "p.yaml:3: the entry is stale", []string{"bat/Policy"}},
		{"optional", "", skips + "- {test: two, reason: r, optional: true}", 0, "", nil},
		{"misspelt", "", skips + "- reason: r\n  test: one/Pases", 2, `p.yaml:4: there is no test or suite "one/Pases"; did you mean one/Passes?`, setup},
		{"no reason", "", "skips:\n- test: two", 2, "p.yaml:2: add a `reason:`", setup},
		{"no test", "", skips + "- reason: r", 2, "p.yaml:3: the entry needs", setup},
		{"twice", "", skips + "- {test: one, reason: r}", 2, "p.yaml:3: line 2 already allows", setup},
		{"an unknown key", "", "skip: []", 2, "p.yaml: line 1", setup},
		{"two documents", "", skips + "---\n" + skips, 2, "only one YAML document", setup},
		{"no file", "--policy nowhere", "", 2, "nowhere: cannot read the policy file: no such file", setup},
		{"an unset variable", "--policy=", "", 2, "policy", setup},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			args := strings.Fields(test.args)
			if test.policy != "" {
				require.NoError(t, os.WriteFile("p.yaml", []byte(test.policy), 0o644))
				args = append(args, "--policy", "p.yaml")
			}
			if code, stderr := invoke(t.Context(), suites, nil, args...); code != test.code || !strings.Contains(stderr, test.says) {
				t.Errorf("exit code %d and %q, want %d and %q", code, stderr, test.code, test.says)
			}
			if diff := cmp.Diff(test.red, red(t)); diff != "" {
				t.Errorf("failures in the report (-want +got):\n%s", diff)
			}
		})
	}
}

func TestReportsOverwriteNeitherThePolicyNorEachOther(t *testing.T) {
	t.Chdir(t.TempDir())
	const policy = "skips: []\n"
	require.NoError(t, os.WriteFile("p.yaml", []byte(policy), 0o644))
	require.NoError(t, errors.Join(os.Link("p.yaml", "hard"), os.Symlink("r.xml", "dangling"), os.Symlink(".", "here")))
	for _, args := range []string{
		"--policy p.yaml --html p.yaml", "--policy p.yaml --html hard", "--html ./r.tap", "--html dangling", "--html here/r.xml", "-o tap --html -",
	} {
		code, stderr := invoke(t.Context(), fake(new([]string)), nil, strings.Fields(args)...)
		kept, _ := os.ReadFile("p.yaml")
		files, _ := os.ReadDir(".")
		if code != 2 || !strings.Contains(stderr, "html") || string(kept) != policy || len(files) != 4 {
			t.Errorf("%s: exit code %d, %q, the policy is %q, the files are %v", args, code, stderr, kept, files)
		}
	}
}

func TestReportsShowChecksThatWereLeftOut(t *testing.T) {
	t.Chdir(t.TempDir())
	code, _ := invoke(t.Context(), []bat.Suite{{Name: "s", Tests: []bat.Test{
		{Name: "Partial", Run: func(_ context.Context, t *bat.T) { t.NotCheckedf("tides") }},
	}}}, nil, "--html", "r.html")
	for _, file := range []string{"r.xml", "r.tap", "r.html"} {
		if text, _ := os.ReadFile(file); code != 0 || !bytes.Contains(text, []byte("unchecked.s/Partial")) {
			t.Errorf("exit code %d, %s:\n%s", code, file, text)
		}
	}
}

func TestReportOfUnreachableCluster(t *testing.T) {
	t.Chdir(t.TempDir())
	code, _ := invoke(t.Context(), fake(new([]string)), errors.New("connection refused"))
	tap, _ := os.ReadFile("r.tap")
	if got := red(t); code != 2 || !slices.Equal(got, []string{"bat/Setup"}) || !bytes.Contains(tap, []byte("connection refused")) {
		t.Errorf("exit code %d, failures %v, TAP:\n%s", code, got, tap)
	}
}

// TestReportOfUnfinishedRun checks the report that SIGKILL would leave, and the one after Ctrl-C.
func TestReportOfUnfinishedRun(t *testing.T) {
	t.Chdir(t.TempDir())
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	var meanwhile []string
	code, stderr := invoke(ctx, []bat.Suite{{Name: "s", Tests: []bat.Test{
		{Name: "Fails", Run: func(_ context.Context, t *bat.T) { t.Errorf("wrong") }},
		{Name: "Interrupted", Run: func(context.Context, *bat.T) { meanwhile = red(t); interrupt() }},
		{Name: "Never"},
	}}}, nil)
	want := []string{"s/Fails", "bat/Finished"}
	if !slices.Equal(meanwhile, want) || !slices.Equal(red(t), want) || code != 130 || !strings.Contains(stderr, "2 of 3 tests were not run") {
		t.Errorf("failures %v during the run and %v after it, exit code %d, %s", meanwhile, red(t), code, stderr)
	}
}

func TestProveReadsTAP(t *testing.T) {
	require.Command(t, "prove")
	t.Chdir(t.TempDir())
	suites := append(fake(new([]string)), bat.Suite{Name: "odd", Tests: []bat.Test{{Name: "Text", Run: func(_ context.Context, t *bat.T) {
		t.Errorf("key: \"value\" \\\n\n...\n  ok 9 # é\r\x1b%s", strings.Repeat("x", 100_000))
	}}}})
	for pattern, want := range map[string]string{"good/": "Result: PASS", "Passes|Panics|Text": "Failed tests:  2-3"} {
		invoke(t.Context(), suites, nil, "--run", pattern)
		said, _ := exec.CommandContext(t.Context(), "prove", "--exec", "cat", "r.tap").CombinedOutput()
		if !bytes.Contains(said, []byte(want)) || bytes.Contains(said, []byte("Parse errors")) {
			t.Errorf("want %q from prove, got:\n%s", want, said)
		}
	}
}

func TestShardsCoverEverySuiteOnce(t *testing.T) {
	all := suite.All()
	for total := 1; total <= len(all); total++ {
		var got []string
		for index := 1; index <= total; index++ {
			part, err := shard(all, fmt.Sprintf("%d/%d", index, total))
			if err != nil || len(part) == 0 {
				t.Fatalf("shard %d/%d has %d suites: %v", index, total, len(part), err)
			}
			got = append(got, suiteNames(part)...)
		}
		if diff := cmp.Diff(slices.Sorted(slices.Values(suiteNames(all))), slices.Sorted(slices.Values(got))); diff != "" {
			t.Errorf("%d shards (-want +got):\n%s", total, diff)
		}
	}
}
