package gatetest

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"go.yaml.in/yaml/v4"

	"github.com/ciaocloud/ciao/bat/runner"
	"github.com/ciaocloud/ciao/bat/suite"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/internal/terminal"
)

const (
	checkout = "../.."
	prepare  = "./.github/actions/runner"
)

// job is what the tests understand of a job in either CI system.
type job struct {
	Needs     []string
	Script    []string // stops at the first failure
	Always    []string // runs afterwards in any case
	Artifacts []string
	KeepsAll  bool // artifacts are uploaded after a failure too
	Prepared  bool // it uses the action prepare before its commands
	// shards holds the variables of each parallel copy.
	shards []map[string]string
}

type workflow map[string]job

// load fails on any key that the tests do not model. Such a key, like continue-on-error or
// allow_failure, could let a release pass a failed gate.
func load(t *testing.T, name string, into any) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(checkout, name))
	require.NoError(t, err)
	if err := yaml.Load(text, into, yaml.WithKnownFields()); err != nil {
		t.Fatalf("%s: %v", name, err)
	}
}

func github(t *testing.T, name string) workflow {
	var file struct {
		Name, On, Permissions, Concurrency any
		Env                                map[string]string
		Jobs                               map[string]struct {
			Needs       []string
			If          string
			Permissions any
			RunsOn      string `yaml:"runs-on"`
			Timeout     int    `yaml:"timeout-minutes"`
			Env         map[string]string
			Strategy    struct {
				FailFast bool `yaml:"fail-fast"`
				Matrix   struct{ Shard []int }
			}
			Steps []struct {
				Name, Uses, Run, If string
				With                map[string]any
			}
		}
	}
	load(t, ".github/workflows/"+name, &file)
	jobs := workflow{}
	for name, from := range file.Jobs {
		// With a status function, a job would run although one that it needs has failed.
		if strings.Contains(from.If, "(") {
			t.Fatalf("the tests cannot evaluate `if: %s`", from.If)
		}
		j := job{Needs: from.Needs}
		for _, step := range from.Steps {
			switch always := step.If == "always()"; {
			case step.If == "failure()" && step.Run == "": // it saves logs
			case step.If != "" && !always:
				t.Fatalf("the tests cannot evaluate `if: %s`", step.If)
			case step.Uses == prepare:
				j.Prepared = len(j.Script) == 0
			case strings.HasPrefix(step.Uses, "actions/upload-artifact@"):
				j.Artifacts, j.KeepsAll = strings.Fields(fmt.Sprint(step.With["path"])), always
			case step.Run != "" && always:
				j.Always = append(j.Always, step.Run)
			case step.Run != "":
				j.Script = append(j.Script, step.Run)
			}
		}
		for _, shard := range from.Strategy.Matrix.Shard {
			expressions := strings.NewReplacer(
				"${{ matrix.shard }}", strconv.Itoa(shard),
				"${{ strategy.job-total }}", strconv.Itoa(len(from.Strategy.Matrix.Shard)))
			variables := map[string]string{}
			for _, env := range []map[string]string{file.Env, from.Env} {
				for name, value := range env {
					variables[name] = expressions.Replace(value)
				}
			}
			j.shards = append(j.shards, variables)
		}
		jobs[name] = j
	}
	return jobs
}

func gitlab(t *testing.T) workflow {
	var file struct {
		Stages, Default any
		Variables       map[string]string
		Release         struct{ Rules []struct{ If string } } `yaml:".release"`
		Jobs            map[string]struct {
			Extends, Stage, Timeout string
			Interruptible           bool
			Rules                   []struct{ If string }
			Parallel                int
			Needs                   []struct {
				Job       string
				Artifacts bool
			}
			Script    []string
			After     []string `yaml:"after_script"`
			Artifacts struct {
				When    string
				Paths   []string
				Reports struct{ JUnit string }
			}
		} `yaml:",inline"`
	}
	load(t, ".gitlab-ci.yml", &file)
	jobs := workflow{}
	for name, from := range file.Jobs {
		j := job{Script: from.Script, Always: from.After, Artifacts: from.Artifacts.Paths, KeepsAll: from.Artifacts.When == "always"}
		for _, need := range from.Needs {
			j.Needs = append(j.Needs, need.Job)
		}
		for i := range from.Parallel {
			variables := map[string]string{"CI_NODE_INDEX": strconv.Itoa(i + 1), "CI_NODE_TOTAL": strconv.Itoa(from.Parallel)}
			for name, value := range file.Variables {
				variables[name] = value
			}
			j.shards = append(j.shards, variables)
		}
		jobs[name] = j
	}
	return jobs
}

// words returns the commands of each shard, without comments and with variables expanded.
func (j job) words() (shards []string) {
	for _, variables := range append(j.shards, nil)[:max(1, len(j.shards))] {
		var words []string
		for line := range strings.Lines(strings.Join(j.Script, "\n") + "\nALWAYS\n" + strings.Join(j.Always, "\n")) {
			if !strings.HasPrefix(line, "#") {
				line = os.Expand(strings.TrimSuffix(line, "\\\n"), func(name string) string { return variables[name] })
				words = append(words, strings.Fields(line)...)
			}
		}
		shards = append(shards, strings.Join(words, " "))
	}
	return shards
}

// TestWorkflowsAgree lets each shard of TestMachineReleaseGate stand for both CI systems.
func TestWorkflowsAgree(t *testing.T) {
	hub, lab := github(t, "release.yml"), gitlab(t)
	hub["test"] = github(t, "ci.yml")["test"]
	if !slices.Equal(hub["publish"].Needs, []string{"packages"}) {
		t.Errorf("publish must wait for the packages: %+v", hub["publish"])
	}
	delete(hub, "publish") // on GitLab, the artifacts are the release
	comparable := cmp.Transformer("job", func(j job) string { return fmt.Sprintln(j.Needs, j.words(), j.Artifacts, j.KeepsAll) })
	if diff := cmp.Diff(hub, lab, comparable); diff != "" {
		t.Errorf("the workflows differ (-GitHub +GitLab):\n%s", diff)
	}
	if !slices.Equal(hub["test"].Script, []string{".ci/run"}) {
		t.Errorf("a push runs %q", hub["test"].Script)
	}
	if !slices.Equal(hub["packages"].Needs, []string{"gate", "vulnerabilities"}) || !hub["gate"].KeepsAll {
		t.Errorf("packages must wait for the gate and the scan, and a failed gate must keep its reports: %+v", hub)
	}
}

// TestGitHubUsesKVM checks the jobs that boot VMs. GitLab's runners are prepared by their owners.
func TestGitHubUsesKVM(t *testing.T) {
	for file, name := range map[string]string{"ci.yml": "test", "all.yml": "test", "release.yml": "gate"} {
		if !github(t, file)[name].Prepared {
			t.Errorf("the job %s of %s does not use %s before its commands", name, file, prepare)
		}
	}
	var action struct { // without keys that would skip a step or ignore its failure
		Name, Description string
		Runs              struct {
			Using string
			Steps []struct{ Name, Shell, Run string }
		}
	}
	load(t, prepare+"/action.yml", &action)
}

func TestPolicyNamesExistingTests(t *testing.T) {
	streams := terminal.Streams{Out: new(strings.Builder), Err: t.Output()}
	if code := runner.Main(t.Context(), "", suite.All(), []string{"--list", "--policy", checkout + "/.ci/release-policy.yaml"}, streams); code != 0 {
		t.Errorf("exit code %d", code)
	}
}
