package cli_test

import (
	"os"
	"regexp"
	"strings"
	"testing"

	urfave "github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/cli"
	"github.com/ciaocloud/ciao/cluster/cli/internal/othertools"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/internal/require"
)

const habitsProject = `services:
  web: {image: web, ports: ["8080:80"], stop_grace_period: 0s}
  twin: {image: web, scale: 0}
`

// habitsManifest has an instance with the name of a service in habitsProject: twin.
const habitsManifest = `workloads:
- {name: idle, kind: container, image: busybox, stop_grace: 0s}
services:
- {name: api, workload: idle, count: 1, update: {stable: 0s}}
jobs:
- {name: report, workload: idle}
volumes:
- {name: data, size_mib: 1}
instances:
- {name: box, workload: idle}
- {name: twin, workload: idle}
`

// startHabits starts a cluster with habitsManifest, and enters the directory of habitsProject.
func startHabits(t *testing.T) {
	t.Helper()
	become(t, apiservertest.NewCluster(t))
	enterProject(t, "shop", habitsProject)
	require.NoError(t, os.WriteFile(inDirectory(t, "manifest.yaml"), []byte(habitsManifest), 0o600))
	works(t, "apply", "--wait", "-f", inDirectory(t, "manifest.yaml"))
}

// TestHabits runs the commands that users of Docker and kubectl type most, in order, and checks
// their output or effect.
func TestHabits(t *testing.T) {
	parallel(t)
	startHabits(t)
	works(t, "apply", "--wait", "-f", file(t, "workloads: [{name: next, kind: container, image: next, stop_grace: 0s}]\n"+
		"services: [{name: api, workload: next, update: {stable: 0s}}]")) // a revision to undo
	const state, count, revision = "show instance box -f {{.state}}", "show service api -f {{.count}}", "show service api -f {{.revision}}"
	for _, test := range []struct{ typed, then, want string }{
		{"up -d", "compose ps --services", `^web\n$`},
		{"ps", "", `^NAME .*\nbox +active.*shop-web-1`},
		{"stop box", state, `^stopped\n$`},
		{"ps --format {{.Names}}", "", `^api-1\nshop-web-1\ntwin\n$`},
		{"ps -a", "", `\nbox +stopped`},
		{"ps -aq", "", `^([0-9a-f-]{36}\n){4}$`},
		{"ps -a -f status=exited -f {{.name}}", "", `^box\n$`},
		{"start box", state, `^active\n$`},
		{"restart box", state, `^active\n$`},
		{"container ls", "", `\nbox +active`},
		{"images", "", `^NAME `},
		{"image ls -q", "", `^$`},
		{"inspect box", "", `^\{\n.*"name": "box"`},
		{"inspect -f {{.State.Status}} box", "", `^active\n$`},
		{"inspect api --format {{.Name}}", "", `^api\n$`},
		{"inspect data", "", `"size_mib": 1,`},
		{"volume create cache", "show volume cache -f {{.size_mib}}", `^1024\n$`},
		{"volume ls -q", "", `^cache\ndata\n$`},
		{"volume inspect data", "", `"name": "data"`},
		{"logs web", "", `started\n`},
		{"logs --tail 1", "", `started\n`},
		{"exec -i web hello there", "", `^hello there\n$`},
		{"stop web", "show instance shop-web-1 -f {{.state}}", `^stopped\n$`},
		{"start shop-web", "show instance shop-web-1 -f {{.state}}", `^active\n$`},
		{"restart -t 5 web", "compose ps --services", `^web\n$`},
		{"port web 80", "", `:8080\n$`},
		{"scale web=2", "show service shop-web -f {{.count}}", `^2\n$`},
		{"compose scale web=1", "show service shop-web -f {{.count}}", `^1\n$`},
		{"run --rm busybox exit 0", "", `^started\n`},
		{"run --rm -e A=1 -m 64m busybox exit 0", "list jobs -f {{.name}}", `^report\n$`},
		{"run -i --rm busybox exit 0", "list jobs -f {{.name}}", `^report\n$`},
		{"stats --no-stream", "", `^NAME +VCPUS`},
		{"update --cpus 2 -m 256m box", "show instance box -f {{.vcpus}}/{{.memory_mib}}", `^2/256\n$`},
		{"service ls", "", `\napi +ready`},
		{"version", "", `^ciao version 1.2.3\n$`},
		{"info", "", `blue`},

		{"get pods", "", `\napi-1 +active`},
		{"get pods -o json", "", `^\{\n  "items": \[`},
		{"-n blue get po -o name", "", `^api-1\nbox\nshop-web-1\ntwin\n$`},
		{"get pods -A -o wide", "", `KIND`},
		{"get pod box -o yaml", "", `\nname: box\n`},
		{"get services", "", `\napi +ready`},
		{"get deploy/api -o json", "", `"name": "api"`},
		{"get nodes", "", `MEMORY`},
		{"get events --sort-by=.lastTimestamp", "", `box`},
		{"get all", "", `\nbox .*\napi .*\nreport `},
		{"describe service api", "", `api`},
		{"describe pod box", "", `busybox|idle`},
		{"label pod box tier=front", "get pods -l tier=front -o name", `^box\n$`},
		{"logs deployment/api", "", `started\n`},
		{"exec pod/box -- hello you", "", `^hello you\n$`},
		{"scale api --replicas=2", count, `^2\n$`},
		{"exec deploy/api -- hello you", "", `^hello you\n$`},
		{"scale deployment api --replicas 3", count, `^3\n$`},
		{"scale --replicas=2 deployment/api", count, `^2\n$`},
		{"service scale api=1", count, `^1\n$`},
		{"rollout restart deployment/api", revision, `^3\n$`},
		{"rollout status deployment/api", "", `\napi +ready`},
		{"rollout history deployment/api", "", `^REVISION.*\n3 `},
		{"rollout undo api --wait", revision, `^1\n$`},
		{"restart api", revision, `^4\n$`},
		{"wait --for=condition=Ready pod/box --timeout=60s", "", `\nbox +active`},
		{"top pods", "", `^NAME +VCPUS`},
		{"get namespaces", "", `blue`},
	} {
		out := works(t, strings.Fields(test.typed)...)
		if test.then != "" {
			out = works(t, strings.Fields(test.then)...)
		}
		if !regexp.MustCompile("(?s)" + test.want).MatchString(out) {
			t.Errorf("after %s, the output does not match %q:\n%s", test.typed, test.want, out)
		}
	}
	inBackground(t, "logs", "-f", "--tail", "5", "web")("started")
	inBackground(t, "port-forward", "svc/api", ":80")("api")
}

// TestHabitsThatDoNotRun checks that suggestions and refusals are right, and change nothing.
func TestHabitsThatDoNotRun(t *testing.T) {
	parallel(t)
	startHabits(t)
	works(t, "compose", "up")
	const all = "list instances -f {{.id}}{{.state}}"
	before := works(t, strings.Fields(all)...)
	for typed, want := range map[string]string{
		"rm -f box":                    "use `ciao delete instance box`",
		"rm api --tenant blue":         "use `ciao delete service api --tenant blue`",
		"rm web":                       "use `ciao compose rm --stop web`",
		"rm shop-web":                  "use `ciao compose rm --stop web -p shop`",
		"rmi busybox":                  "use `ciao delete image busybox`",
		"down -v":                      "use `ciao compose down -v`",
		"-f other.yaml down":           "use `ciao compose down --file other.yaml`",
		"delete -f compose.yaml":       "use `ciao compose -f compose.yaml down`",
		"delete -f manifest.yaml":      "`ciao apply --dry-run -f manifest.yaml` lists",
		"delete pod box":               "use `ciao delete instance box`",
		"delete deployment/api":        "use `ciao delete service api`",
		"volume rm data":               "use `ciao delete volume data`",
		"volume prune -f":              "`ciao list volumes`",
		"system prune -a":              "only by name or filter",
		"kill box":                     "use `ciao stop instance box`",
		"stop api":                     "use `ciao scale api 0`",
		"drain n1 --ignore-daemonsets": "use `ciao evacuate n1`",
		"compose pause web":            "use `ciao compose stop SERVICE`",
		"migrate box n2 --online":      "use `ciao move box --to NODE`",
		"start manifest.yaml":          "use `ciao apply -f manifest.yaml`",

		"restart twin":           "ambiguous; use `ciao restart instance twin` for the instance, or `ciao compose restart twin` for the service",
		"inspect twin":           "ambiguous",
		"stop box twin":          "ambiguous",
		"stop box web":           "one command for each",
		"run --rm web ./migrate": "may be an image or a service",

		"pss":               "did you mean ps?",
		"--tenant blue pss": "did you mean ps?",
		"imgaes":            "did you mean images?",
		"descibe pod box":   "did you mean describe?",
		"lsit":              "did you mean list?",
		"dwon":              "lists the choices", // what deletes is not proposed
		"help rollout":      "write rollout status",

		"stop -t 5 box":               "-t: omit it",
		"stop --timeout 5 box":        "--timeout: omit it",
		"ps -f name=box":              "--search",
		"ps -s":                       "unknown flag: -s; use `ciao list volumes`",
		"ps -p shop":                  "`ciao compose -p NAME ps`",
		"stop -s HUP box":             "use stop_signal",
		"start -a box":                "`ciao logs -f INSTANCE`",
		"rm -s web":                   "use `ciao compose rm --stop web`",
		"up -p 8000:8000":             "8000:8000 is a port",
		"run -h db busybox":           "-h: set it for a service",
		"ps -n 3":                     "--limit",
		"ps --all=false":              "it takes no value",
		"get pods -l tier!=front":     "only by KEY=VALUE",
		"get pods --field-selector a": "unknown flag: --field-selector; `ciao list instances --help`",
		"get services -l a=b":         "unknown flag: --label",
		"run -d nginx":                "ciao compose up",
		"run --rm -p 80:80 nginx":     "to publish ports",
		"run --privileged nginx":      "unknown flag: --privileged",
		"run nginx --image=nginx":     "to keep it running",
		"run -it --workload idle":     "need --image",

		"stop instnace box":     "did you mean instance?",
		"run controler":         "did you mean controller?",
		"stop instance box -t":  "unknown flag: -t",
		"list instances -q":     "use --template '{{.id}}'",
		"list volumes --port 1": "unknown flag: --port; `",
		"logs box --replicas 1": "unknown flag: --replicas; `",
		"login":                 "FILE is missing",
	} {
		t.Run(typed, func(t *testing.T) { refuses(t, 2, strings.Fields(typed), want) })
	}
	refuses(t, 3, strings.Fields("stop box bxo2 nothing"), "not found")
	refuses(t, 3, strings.Fields("get pdos"), "a kind of resource, write pods")
	refuses(t, 3, strings.Fields("describe deploymnet api"), "a kind of resource, write deployment")
	if s := ciao(t, "kill", "pdos"); s.code != 3 || strings.Contains(s.err, "write pods") {
		t.Errorf("kill takes no kind: %+v", s)
	}
	refuses(t, 3, strings.Fields("stop boxx"), "did you mean box?")
	refuses(t, 3, strings.Fields("restart apii"), "did you mean api?")
	refuses(t, 3, strings.Fields("inspect My_name"), "not found")
	if after := works(t, strings.Fields(all)...); after != before {
		t.Errorf("the instances were:\n%s\nand are:\n%s", before, after)
	}
}

// TestOwnNamesComeFirst checks that the project in the working directory takes no name away from an
// instance, and that another directory of the same name is not that project.
func TestOwnNamesComeFirst(t *testing.T) {
	parallel(t)
	startHabits(t)
	works(t, "compose", "up")
	works(t, strings.Fields("create instance idle --name web --wait")...)
	works(t, strings.Fields("stop instance web --wait")...)
	refuses(t, 4, strings.Fields("exec web hello"), "stopped")
	refuses(t, 2, strings.Fields("start web"), "`ciao start instance web --wait` for the instance, or `ciao compose start web` for the service")
	works(t, strings.Fields("delete instance web --wait")...)
	enterProject(t, "shop", habitsProject)
	refuses(t, 3, strings.Fields("exec web hello"), "not found")
}

func TestHabitsInTheShell(t *testing.T) {
	parallel(t)
	startHabits(t)
	s := script(t, `up -d -o json
		get svc -o name
		stop web
		ps -f '{{.name}}'
		get instances -o name
		use tenant green --admin
		stop box`)
	if want := "api\nshop-twin\nshop-web\n" + "api-1\nbox\ntwin\n" + "api-1\nbox\nshop-web-1\ntwin\n"; !strings.HasSuffix(s.out, "}\n"+want) || s.code != 3 {
		t.Errorf("%+v, want %q and exit code 3", s, want)
	}
	if s := script(t, "inspect box", "--admin", "--tenant", "green"); s.code != 3 {
		t.Errorf("names are not looked up in the shell's tenant: %+v", s)
	}
}

func TestTranslationIsNamedWithoutSecrets(t *testing.T) {
	parallel(t)
	startCluster(t)
	if s := ciao(t, "ps"); s.err != "note: running `ciao list instances --state active`\n" {
		t.Errorf("ps: %+v", s)
	}
	if s := ciao(t, strings.Fields("run --rm -e A=hidden busybox exit 0")...); s.code != 0 || s.err != "" {
		t.Errorf("run with a variable: %+v", s)
	}
}

func TestHelpOfHabits(t *testing.T) {
	parallel(t)
	nobody(t)
	for typed, command := range map[string]string{
		"ps": "list instances", "images": "list images", "get pods": "list instances", "get": "list", "describe": "show", "inspect": "show",
		"rm": "delete", "rmi": "delete image", "up": "compose up", "down": "compose down", "rollout undo": "rollback service",
		"volume create": "create volume", "container logs": "logs",
	} {
		want := works(t, strings.Fields(command+" --help")...)
		for _, line := range []string{"help " + typed, typed + " --help"} {
			if s := ciao(t, strings.Fields(line)...); s.code != 0 || s.out != want {
				t.Errorf("%s does not show the help of %s: exit code %d: %s", line, command, s.code, s.err)
			}
		}
	}
	if out := works(t, "help", "run", "busybox"); out != works(t, "run", "--help") {
		t.Errorf("help run busybox: %s", out)
	}
}

func TestImagesSaysWhatItOmits(t *testing.T) {
	parallel(t)
	startHabits(t)
	works(t, "compose", "up")
	says(t, 0, "images", "only uploaded images; `ciao list workloads`")
	says(t, 0, "list workloads", `\nidle .* busybox `, `\nshop-web .* web `)
}

func TestEveryNounIsAKind(t *testing.T) {
	cli.EachCommand(func(path string, command *urfave.Command) {
		if noun, found := strings.CutPrefix(path, "show "); found && len(command.Aliases) > 0 && noun != "trace" {
			if got := othertools.Kind(command.Aliases[0]); got != noun {
				t.Errorf("the kind of %s is %q, want %s", command.Aliases[0], got, noun)
			}
		}
	})
}
