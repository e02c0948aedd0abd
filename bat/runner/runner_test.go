package runner

import (
	"bytes"
	"context"
	"encoding/xml"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"go.yaml.in/yaml/v4"

	"github.com/ciaocloud/ciao/bat"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// fake is a suite of tests that end in every way there is.
func fake(cleaned *[]string) []bat.Suite {
	note := func(t *bat.T, name string) { t.Cleanup(func(context.Context) { *cleaned = append(*cleaned, name) }) }
	test := func(name string, run func(context.Context, *bat.T)) bat.Test {
		return bat.Test{Name: name, Summary: "s-" + name, Description: "d-" + name, Expected: "e-" + name, Run: run}
	}
	return []bat.Suite{
		{Name: "good", Summary: "tests that pass", Tests: []bat.Test{
			test("Passes", func(_ context.Context, t *bat.T) { note(t, "first"); note(t, "last"); t.Logf("all is well") }),
			test("Skips", func(_ context.Context, t *bat.T) {
				note(t, "skipped")
				t.Skipf("no %s here", "moon")
				t.Errorf("not reached")
			}),
		}},
		{Name: "bad", Summary: "tests that do not", Tests: []bat.Test{
			test("Fails", func(_ context.Context, t *bat.T) { note(t, "failed"); t.Fatalf("<water> is %s", "wet\x00") }),
			test("Errs", func(_ context.Context, t *bat.T) { t.Errorf("one"); t.Errorf("two"); t.Skipf("too late") }),
			test("Panics", func(context.Context, *bat.T) { panic("boom") }),
			test("Waits", func(ctx context.Context, t *bat.T) { note(t, "waited"); <-ctx.Done() }),
			test("Hangs", func(_ context.Context, t *bat.T) { note(t, "hung"); time.Sleep(time.Hour) }),
			test("CleansBadly", func(_ context.Context, t *bat.T) { t.Cleanup(func(context.Context) { t.Errorf("it stays") }) }),
		}},
	}
}

// collector is a reporter that only remembers.
type collector struct{ names []string }

func (c *collector) began(e entry)       { c.names = append(c.names, e.name()) }
func (c *collector) ended(o bat.Outcome) { c.names = append(c.names, string(o.Status)) }

// runLocally runs tests without a cluster, and returns their outcomes in the order of the list.
func runLocally(ctx context.Context, tests []entry, scale float64, parallel int) (outcomes []bat.Outcome) {
	ended := map[string]bat.Outcome{}
	run(ctx, []target{local{limit: time.Minute, scale: scale}}, tests, options{parallel: parallel}, callback(func(o bat.Outcome) { ended[o.Name()] = o }))
	for _, e := range tests {
		if o, found := ended[e.name()]; found {
			outcomes = append(outcomes, o)
		}
	}
	return outcomes
}

func TestOutcomes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var cleaned []string
		tests, err := choice{}.from(fake(&cleaned))
		if err != nil {
			t.Fatal(err)
		}
		outcomes := runLocally(t.Context(), tests, 2, 1)
		var got []string
		for _, o := range outcomes {
			reason, _, _ := strings.Cut(o.Reason, "\n")
			got = append(got, o.String()+" "+reason)
		}
		want := []string{
			"good/Passes passed ",
			"good/Skips skipped no moon here",
			"bad/Fails failed <water> is wet\x00",
			"bad/Errs failed one",
			"bad/Panics failed panic: boom",
			"bad/Waits failed the test took longer than its limit of 2m0s",
			"bad/Hangs failed the test did not end within 10s of its time limit",
			"bad/CleansBadly failed it stays",
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("outcomes differ (-want +got):\n%s", diff)
		}
		if diff := cmp.Diff([]string{"last", "first", "skipped", "failed", "waited", "hung"}, cleaned); diff != "" {
			t.Errorf("cleanups differ (-want +got):\n%s", diff)
		}
		if got, want := summary(outcomes), "1 passed, 6 failed, 1 skipped"; got != want {
			t.Errorf("summary = %q, want %q", got, want)
		}
		time.Sleep(2 * time.Hour) // the test that hung ends, so that nothing is left behind
		synctest.Wait()
	})
}

func TestFirstFailureStopsARun(t *testing.T) {
	var cleaned []string
	tests, err := choice{run: []string{"Fails|Errs"}}.from(fake(&cleaned))
	if err != nil {
		t.Fatal(err)
	}
	var seen collector
	run(t.Context(), []target{local{limit: time.Minute}}, tests, options{failFast: true}, &seen)
	if diff := cmp.Diff([]string{"bad/Fails", "failed"}, seen.names); diff != "" {
		t.Errorf("ran (-want +got):\n%s", diff)
	}
}

// TestSeveralAtATime checks that as many tests run at once as asked for, and that some run alone.
func TestSeveralAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var now, most atomic.Int32
		waits := func(name string, expectAlone bool) bat.Test {
			return bat.Test{Name: name, Run: func(ctx context.Context, b *bat.T) {
				beside := now.Add(1)
				defer now.Add(-1)
				most.Store(max(most.Load(), beside))
				time.Sleep(time.Second)
				if expectAlone && now.Load() != 1 {
					b.Errorf("it is not alone")
				}
			}}
		}
		suites := []bat.Suite{
			{Name: "one", Tests: []bat.Test{waits("A", false), waits("B", true), waits("C", false), waits("D", false)}},
			{Name: "two", Alone: true, Tests: []bat.Test{waits("E", true), waits("F", true)}},
		}
		suites[0].Tests[1].Alone = true
		tests, err := choice{}.from(suites)
		if err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		var names []string
		for _, o := range runLocally(t.Context(), tests, 1, 2) {
			names = append(names, o.String())
		}
		want := []string{"one/A passed", "one/B passed", "one/C passed", "one/D passed", "two/E passed", "two/F passed"}
		if diff := cmp.Diff(want, names); diff != "" {
			t.Errorf("outcomes differ (-want +got):\n%s", diff)
		}
		if took := time.Since(began); took != 5*time.Second || most.Load() != 2 {
			t.Errorf("it took %s with %d at a time, expected 5 s and 2", took, most.Load())
		}
	})
}

func TestFewSlotsBootOneTestsVMsAtATime(t *testing.T) {
	boots := bat.Test{Name: "Boots", StartsVMs: true, Run: func(context.Context, *bat.T) { time.Sleep(time.Second) }}
	for parallel, want := range map[int]time.Duration{emulatedParallel: 2 * time.Second, defaultParallel: time.Second} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			runLocally(t.Context(), []entry{{suite: "one", test: boots}, {suite: "two", test: boots}}, 1, parallel)
			if took := time.Since(began); took != want {
				t.Errorf("with %d slots, two tests took %v, want %v", parallel, took, want)
			}
		})
	}
}

func TestInterruptCleansUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, interrupt := context.WithCancel(t.Context())
		time.AfterFunc(time.Second, interrupt)
		var cleaned []string
		tests, err := choice{run: []string{"Waits|Errs"}}.from(fake(&cleaned))
		if err != nil {
			t.Fatal(err)
		}
		slices.Reverse(tests)
		outcomes := runLocally(ctx, tests, 1, 1)
		if len(outcomes) != 1 || outcomes[0].Status != bat.NotRun || outcomes[0].Reason != "interrupted" || !slices.Equal(cleaned, []string{"waited"}) {
			t.Errorf("outcomes %v, cleaned %v", outcomes, cleaned)
		}
	})
}

func TestResultsAreWritable(t *testing.T) {
	folder := t.TempDir()
	for name, want := range map[string]bool{
		"": true, folder + "/new/folder/r.xml": true, "/dev/null": true, folder: false, "/dev/null/r.xml": false, "/proc/r.xml": false,
	} {
		if err := writable(name); (err == nil) != want {
			t.Errorf("%q: %v", name, err)
		}
	}
	if left, err := os.ReadDir(folder + "/new/folder"); err != nil || len(left) > 0 {
		t.Errorf("the trial leaves %v, %v", left, err)
	}
}

func TestChoice(t *testing.T) {
	var cleaned []string
	for _, test := range []struct {
		name string
		choice
		want  []string
		fails string
	}{
		{"all of a suite", choice{suites: []string{"good"}}, []string{"good/Passes", "good/Skips"}, ""},
		{"a pattern of both names", choice{run: []string{"^good/P"}}, []string{"good/Passes"}, ""},
		{"both", choice{run: []string{"s$"}, suites: []string{"bad"}}, []string{"bad/Fails", "bad/Errs", "bad/Panics", "bad/Waits", "bad/Hangs"}, ""},
		{"skips", choice{suites: []string{"bad"}, skip: []string{"s$", ""}}, []string{"bad/CleansBadly"}, ""},
		{"a misspelt skip", choice{skip: []string{"Pases"}}, nil, `--skip "Pases" matches no test`},
		{"a shard", choice{shard: "1/2"}, []string{"good/Passes", "good/Skips"}, ""},
		{"shard 0", choice{shard: "0/2"}, nil, "is not I/N"},
		{"a shard of unset variables", choice{shard: "/"}, nil, "is not I/N"},
		{"no such suite", choice{suites: []string{"ugly"}}, nil, `there is no suite "ugly"; the suites are good, bad`},
		{"no such test", choice{run: []string{"Passes"}, suites: []string{"bad"}}, nil, "no test matches"},
		{"patterns add up", choice{run: []string{"Fails", "Passes"}}, []string{"good/Passes", "bad/Fails"}, ""},
		{"a misspelt pattern", choice{run: []string{"Fails", "Pases"}}, nil, `--run "Pases" matches no test`},
		{"a misspelt alternative", choice{run: []string{"Fails|Pases"}}, nil, `--run "Pases" matches no test`},
		{"alternatives in a group", choice{run: []string{"^good/(Fails|Passes)"}}, []string{"good/Passes"}, ""},
		{"not a pattern", choice{run: []string{"("}}, nil, "--run is not a regular expression"},
	} {
		t.Run(test.name, func(t *testing.T) {
			chosen, err := test.from(fake(&cleaned))
			if test.fails != "" {
				if err == nil || !strings.Contains(err.Error(), test.fails) {
					t.Fatalf("error = %v, want %q", err, test.fails)
				}
				return
			}
			var names []string
			for _, e := range chosen {
				names = append(names, e.name())
			}
			if diff := cmp.Diff(test.want, names); err != nil || diff != "" {
				t.Errorf("error %v, chosen (-want +got):\n%s", err, diff)
			}
		})
	}
}

// outcomesOf runs the tests that end by themselves.
func outcomesOf(t *testing.T) result {
	t.Helper()
	var cleaned []string
	tests, err := choice{run: []string{"Passes|Skips|Fails|Panics"}}.from(fake(&cleaned))
	if err != nil {
		t.Fatal(err)
	}
	outcomes := runLocally(t.Context(), tests, 1, 1)
	outcomes[2].Artefacts = []bat.Artefact{{Name: "nodes", Text: "]]> \x1b[2J \xff"}}
	return result{outcomes: outcomes, properties: []bat.Property{{Name: "bat.version", Value: "v1"}}}
}

func TestJUnitIsReadBack(t *testing.T) {
	var out bytes.Buffer
	if err := writeJUnit(&out, outcomesOf(t)); err != nil {
		t.Fatal(err)
	}
	var got junitSuites
	if err := xml.Unmarshal(out.Bytes(), &got); err != nil {
		t.Fatalf("%v in:\n%s", err, out.String())
	}
	if got.Tests != 4 || got.Failures != 2 || got.Skipped != 1 || len(got.Suites) != 2 {
		t.Fatalf("the document counts %d tests, %d failures, %d skipped, %d suites", got.Tests, got.Failures, got.Skipped, len(got.Suites))
	}
	failed := got.Suites[1].Cases[0]
	if failed.Name != "Fails" || failed.Class != "bat.bad" || failed.Failure == nil || failed.Failure.Message != "<water> is wet" {
		t.Errorf("the failure is %+v %+v", failed, failed.Failure)
	}
	if !strings.Contains(failed.Failure.Text, "]]>") || strings.ContainsRune(failed.Failure.Text, 0x1b) {
		t.Errorf("the artefacts are %q", failed.Failure.Text)
	}
	if skipped := got.Suites[0].Cases[1]; skipped.Skipped == nil || skipped.Skipped.Message != "no moon here" {
		t.Errorf("the skip is %+v", skipped)
	}
}

func TestTAP(t *testing.T) {
	var out bytes.Buffer
	if err := writeTAP(&out, outcomesOf(t)); err != nil {
		t.Fatal(err)
	}
	head := "ok 1 - good/Passes\nok 2 - good/Skips # SKIP no moon here\nnot ok 3 - bad/Fails\n  ---\n"
	_, body, found := strings.Cut(out.String(), head)
	block, rest, ended := strings.Cut(body, "  ...\n")
	if !found || !ended || !strings.HasPrefix(rest, "not ok 4 - bad/Panics\n") {
		t.Fatalf("want it to contain %q:\n%s", head, out.String())
	}
	var failed struct{ Message, Expected string }
	if err := yaml.Unmarshal([]byte(block), &failed); err != nil || failed.Message != "<water> is wet" || failed.Expected != "e-Fails" {
		t.Errorf("the diagnostic is %+v (%v):\n%s", failed, err, block)
	}
}

func TestHTMLEscapesEverything(t *testing.T) {
	var out bytes.Buffer
	if err := writeHTML(&out, outcomesOf(t)); err != nil {
		t.Fatal(err)
	}
	for _, part := range []string{"1 passed, 2 failed, 1 skipped", "<h2>good</h2>", "no moon here", "&lt;water&gt; is wet", "<summary>nodes</summary>", "e-Fails", "bat.version: v1"} {
		if !strings.Contains(out.String(), part) {
			t.Errorf("the page lacks %q:\n%s", part, out.String())
		}
	}
	if strings.Contains(out.String(), "<water>") {
		t.Error("what a test says is taken for HTML")
	}
}

func TestTextShowsFailures(t *testing.T) {
	var out bytes.Buffer
	report := newText(&out, &out, false, 2)
	for _, o := range outcomesOf(t).outcomes {
		report.began(entry{suite: o.Suite, test: o.Test})
		report.ended(o)
	}
	for _, line := range []string{"✓ good/Passes", "- good/Skips", "skipped: no moon here", "✗ bad/Fails", "expected: e-Fails", "── nodes", "goroutine"} {
		if !strings.Contains(out.String(), line) {
			t.Errorf("the report lacks %q:\n%s", line, out.String())
		}
	}
	if strings.Contains(out.String(), "all is well") {
		t.Errorf("the log of a test that passed is shown without --verbose")
	}
}

// TestTerminalShowsRunningTests checks that running tests have a line, which disappears when they
// end.
func TestTerminalShowsRunningTests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		report := newText(&out, &out, false, 2)
		report.live = true
		report.began(entry{suite: "s", test: bat.Test{Name: "One"}})
		report.began(entry{suite: "s", test: bat.Test{Name: "Two"}})
		time.Sleep(1500 * time.Millisecond)
		report.ended(bat.Outcome{Suite: "s", Test: bat.Test{Name: "One"}, Status: bat.Passed, Took: time.Second})
		report.ended(bat.Outcome{Suite: "s", Test: bat.Test{Name: "Two"}, Status: bat.Passed, Took: time.Second})
		synctest.Wait()
		for _, part := range []string{"1 s  and 1 more  0/2", clearLine + "✓ s/One", clearLine + "… s/Two", clearLine + "✓ s/Two"} {
			if !strings.Contains(out.String(), part) {
				t.Errorf("the terminal did not show %q:\n%q", part, out.String())
			}
		}
	})
}

func TestLogShowsThatALongTestRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out, log bytes.Buffer
		report := newText(&out, &log, false, 2)
		for name, took := range map[string]time.Duration{"Short": silence - 2*second, "Long": 2*silence + 10*second} {
			report.began(entry{suite: "s", test: bat.Test{Name: name}})
			time.Sleep(took) // in fake time
			synctest.Wait()
			report.ended(bat.Outcome{Suite: "s", Test: bat.Test{Name: name}, Status: bat.Passed, Took: took})
		}
		if strings.Count(log.String(), "\n") != 2 || strings.Count(log.String(), "… s/Long") != 2 || strings.Contains(out.String(), "…") {
			t.Errorf("the log has %q, and the output %q", log.String(), out.String())
		}
	})
}

func TestCommandLine(t *testing.T) {
	nowhere := filepath.Join(t.TempDir(), "nothing")
	for _, variable := range []string{"CIAO_CONTROLLER", "CIAO_CLIENT_CERT_FILE", "CIAO_ADMIN_CLIENT_CERT_FILE", "CIAO_CA_CERT_FILE", "CIAO_TENANT_ID"} {
		t.Setenv(variable, "")
	}
	t.Setenv("XDG_CONFIG_HOME", nowhere)
	var cleaned []string
	for _, test := range []struct {
		name, args string
		code       int
		out, err   string
	}{
		{"the plan", "--list", 0, "d-Passes", ""},
		{"one hyphen will do", "-list -run=Passes -suite good", 0, "1 tests", ""},
		{"no cluster", "--singlevm " + nowhere, terminal.ExitUsage, "", "there is no cluster to test"},
		{"unknown suite", "--suite ugly", terminal.ExitUsage, "", "there is no suite"},
		{"unknown form", "-o xml", terminal.ExitUsage, "", "use text, html, junit, tap"},
		{"no test at a time", "--parallel 0", terminal.ExitUsage, "", "at least 1"},
		{"unknown flag", "--colour", terminal.ExitUsage, "", "--colour"},
		{"no place for the result", "--junit /dev/null/r.xml --singlevm " + nowhere, terminal.ExitUsage, "", "--junit: mkdir /dev/null"},
		{"an argument", "smoke", terminal.ExitUsage, "", "one argument too many"},
	} {
		t.Run(test.name, func(t *testing.T) {
			var out, problems bytes.Buffer
			code := Main(t.Context(), "v", fake(&cleaned), strings.Fields(test.args), terminal.Streams{Out: &out, Err: &problems})
			if code != test.code || !strings.Contains(out.String(), test.out) || !strings.Contains(problems.String(), test.err) {
				t.Errorf("code %d (want %d), out %q, err %q", code, test.code, out.String(), problems.String())
			}
		})
	}
}
