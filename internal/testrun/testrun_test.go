package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/internal/pidfd"
	"github.com/ciaocloud/ciao/internal/require"
)

func everything(tier require.Tier, shard string) *options {
	return &options{tier: tier, shard: shard, kinds: strings.Join(kinds, ","), run: *regexp.MustCompile("")}
}

// TestEveryTestHasATarget compares the units of all shards with the tests that git finds.
func TestEveryTestHasATarget(t *testing.T) {
	packages, err := scan(t.Context(), "../..", "./...")
	require.NoError(t, err)
	runs := map[string]int{}
	for shard := range 4 {
		units, err := everything(require.TierRelease, fmt.Sprint(shard+1, "/4")).choose(packages)
		require.NoError(t, err)
		for _, u := range units {
			dir, _, _ := strings.Cut(u.name, ":")
			for _, name := range u.tests {
				if u.kind != kindRace {
					runs[dir+" "+name]++
				}
			}
		}
	}
	found, err := exec.CommandContext(t.Context(), "git", "-C", "../..", "grep", "--untracked", "--no-line-number", "-E",
		`^func (Test|Fuzz)\w*\(\w+ \*testing\.[TF]\)`, "--", "*_test.go", ":!*/testdata/*").Output()
	require.NoError(t, err)
	for _, match := range regexp.MustCompile(`(?m)^(.*)/[^/]*:func (\w+)`).FindAllStringSubmatch(string(found), -1) {
		if name := match[1] + " " + match[2]; runs[name] != 1 {
			t.Errorf("%s is in %d units", name, runs[name])
		}
	}
}

func parsed(t *testing.T, source string) (*pkg, error) {
	p := &pkg{ImportPath: "p", Dir: t.TempDir(), TestGoFiles: []string{"p_test.go"}, Imports: []string{"sync"}}
	require.NoError(t, os.WriteFile(filepath.Join(p.Dir, "p_test.go"), []byte("package p\n"+source), 0o644))
	return p, p.parse()
}

func TestUnitsOfEachTier(t *testing.T) {
	p, err := parsed(t, `
		func TestMain() {}
		func ExampleSilent() {}
		func TestA() {}
		func TestB() { require.Push(t) }
		func TestC() { require.Slow(t) }
		func TestD() { require.Slow(t); helper(t) }
		func TestE() { require.Release(t); require.Guest(t) }
		func helper() { require.RanOnOwnMachine(t) }`)
	require.NoError(t, err)
	for tier, want := range map[require.Tier]string{
		require.TierFast:    "package[TestA]",
		require.TierPush:    "package[TestA TestB]",
		require.TierSlow:    "race[TestA TestB]package[TestC]machine[TestD]",
		require.TierRelease: "race[TestA TestB]package[TestA TestB]package[TestC]machine[TestD]guest[TestE]",
	} {
		got := ""
		for _, u := range p.units(tier) {
			got += fmt.Sprint(u.kind, u.tests)
		}
		if got != want {
			t.Errorf("%s: got %s, want %s", tier, got, want)
		}
	}
}

func TestDeclarationsThatHideTestsAreRefused(t *testing.T) {
	for _, source := range []string{
		"func helper() { require.Slow(t) }",
		`func TestA() { t.Run("b", func() { require.Slow(t) }) }`,
		"//test:tier never",
		"//test:teir slow",
	} {
		if _, err := parsed(t, source); err == nil {
			t.Errorf("accepted: %s", source)
		}
	}
}

func TestOnlyCompletePassesAreRecorded(t *testing.T) {
	t.Chdir(t.TempDir())
	var out strings.Builder
	r := &runner{out: &out, history: &history{dir: t.TempDir(), source: "old"}}
	var units job
	for _, name := range []string{"passes", "partial", "fails", "omits", "dies"} {
		u := &unit{name: name, path: name, tests: []string{"TestA"}}
		require.NoError(t, r.history.save(u, true, 1))
		u.partial, units = name == "partial", append(units, u)
	}
	r.history.source = "new"
	r.collect(t.Context(), units, strings.NewReader(`{"Package":"passes","Test":"TestA/b","Output":"no moon\n"}
		{"Package":"passes","Test":"TestA/b","Action":"skip"}
		{"Package":"passes","Test":"TestA","Action":"pass"}
		{"Package":"passes","Action":"pass"}
		{"Package":"partial","Test":"TestA","Action":"pass"}
		{"Package":"partial","Action":"pass"}
		{"Package":"fails","Test":"TestA","Output":"got 1, want 2\n"}
		{"Package":"fails","Action":"fail"}
		{"Package":"omits","Action":"pass"}
		{"Package":"dies","Test":"TestA","Action":"pass"}`))
	r.history.sort(units)
	var got []string
	for _, u := range units {
		got = append(got, u.name+":"+u.last.Source)
	}
	if diff := cmp.Diff([]string{"fails:", "omits:", "dies:", "partial:old", "passes:new"}, got); diff != "" {
		t.Errorf("the order of the next run (-want +got):\n%s", diff)
	}
	for _, want := range []string{"skipped TestA/b: no moon", "got 1, want 2", "TestA did not run", "without a result"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("the output lacks %q:\n%s", want, &out)
		}
	}
}

// TestFailedJobLeavesNoProcess uses a detached sleep command in place of a VM.
func TestFailedJobLeavesNoProcess(t *testing.T) {
	guestOf := func(status int) pidfd.ID {
		var out strings.Builder
		command := exec.Command("sh", "-c", fmt.Sprint("setsid sleep 600 >/dev/null & echo $!; exit ", status))
		command.Stdout = &out
		if err := runMarked(command); (err == nil) != (status == 0) {
			t.Fatalf("a job with status %d returned %v", status, err)
		}
		pid, err := strconv.Atoi(strings.TrimSpace(out.String()))
		require.NoError(t, err)
		stat, _ := pidfd.Lookup(pid) // the zero value if it is gone
		t.Cleanup(func() { require.NoError(t, stat.Signal(syscall.SIGKILL)) })
		return stat.ID
	}
	other, own := guestOf(0), guestOf(1)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	require.NoError(t, own.Wait(ctx))
	if !other.Alive() {
		t.Error("the process of another job was killed")
	}
}

func TestVariedRunsArePartial(t *testing.T) {
	p, err := parsed(t, "func TestA() {}")
	require.NoError(t, err)
	o := everything(require.TierFast, "1/1")
	for _, o.varied = range []bool{false, true} {
		units, err := o.choose([]*pkg{p})
		require.NoError(t, err)
		if units[0].partial != o.varied {
			t.Errorf("varied is %t, and partial is %t", o.varied, units[0].partial)
		}
	}
}

func TestScheduleKeepsToSlotsAndTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		jobs := []job{{{slots: 9}}, {{slots: 2}}, {{slots: 2}}, {{slots: 1}}, {{slots: 3}}}
		started, minutes := time.Now(), []float64{-1, -1, -1, -1, -1}
		schedule(t.Context(), slices.Clone(jobs), 3, 150*time.Second, func(_ context.Context, j job) {
			minutes[slices.IndexFunc(jobs, func(other job) bool { return other[0] == j[0] })] = time.Since(started).Minutes()
			<-time.After(time.Minute)
		})
		if want := []float64{0, 1, 2, 1, -1}; !slices.Equal(minutes, want) {
			t.Errorf("the jobs started after %v minutes, want %v", minutes, want)
		}
	})
}

func TestGuestsOfAPackageOverlapOnlyIfParallel(t *testing.T) {
	p, err := parsed(t, `
		func TestA() { require.Guest(t) }
		func TestB() { require.Guest(t); t.Parallel() }
		func TestC() { require.Guest(t); t.Parallel() }`)
	require.NoError(t, err)
	synctest.Test(t, func(t *testing.T) {
		started := time.Now()
		schedule(t.Context(), new(options).batch(p.units(require.TierSlow)), 9, 0, func(context.Context, job) { <-time.After(time.Minute) })
		if took := time.Since(started); took != 2*time.Minute {
			t.Errorf("they took %v, want a minute for TestA and one for the others", took)
		}
	})
}
