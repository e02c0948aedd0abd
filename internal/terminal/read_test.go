package terminal

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/urfave/cli/v2"
)

// tool is a program with a command of each kind. A command prints its name, its flags and its
// arguments.
func tool() *cli.App {
	show := func(c *cli.Context) error {
		fmt.Fprint(c.App.Writer, c.Command.Name)
		for name := range strings.FieldsSeq("file follow force input output tail tenant tty workdir") {
			if c.IsSet(name) {
				fmt.Fprintf(c.App.Writer, " %s=%v", name, c.Value(name))
			}
		}
		fmt.Fprintf(c.App.Writer, " %q\n", c.Args().Slice())
		return nil
	}
	var labels []string
	flag := func(name string) cli.Flag { return &cli.BoolFlag{Name: name, Aliases: []string{name[:1]}} }
	value := func(name string) cli.Flag {
		return &cli.StringFlag{Name: name, Aliases: []string{name[:1]}, Usage: "a `FILE`"}
	}
	return &cli.App{
		Name: "tool", Usage: "Do things", Version: "1", Flags: []cli.Flag{&cli.StringFlag{Name: "tenant"}},
		Commands: []*cli.Command{
			{Name: "exec", ArgsUsage: "INSTANCE COMMAND…", Flags: []cli.Flag{flag("input"), flag("tty"), value("workdir")}, Action: show, BashComplete: Words("web-1", "web-2")},
			{Name: "run", ArgsUsage: "[NAME] -- COMMAND…", Flags: []cli.Flag{flag("tty")}, Action: show, BashComplete: Words("vm")},
			{Name: "logs", ArgsUsage: "NAME", Flags: []cli.Flag{flag("follow")}, Action: show, BashComplete: Words("web-1", "web-2")},
			{Name: "apply", ArgsUsage: "[FILE…]", Flags: []cli.Flag{value("file")}, Action: show},
			{Name: "quit", Action: show}, {Name: "edit", Action: show}, {Name: "secret", Hidden: true, Action: show},
			{Name: "list", Usage: "List things", Subcommands: []*cli.Command{{
				Name: "nodes", Aliases: []string{"node"}, Usage: "List nodes", UsageText: "  tool list nodes", Action: func(c *cli.Context) error {
					fmt.Fprintf(c.App.Writer, "%q ", labels)
					return show(c)
				},
				Flags: []cli.Flag{
					&cli.StringFlag{Name: "output", Aliases: []string{"o"}}, &cli.IntFlag{Name: "tail", Value: -1, Usage: "the last `LINES`"}, &cli.BoolFlag{Name: "force"},
					Repeated(&cli.StringFlag{Name: "label", Aliases: []string{"l"}, Usage: "`KEY=VALUE`"}, &labels),
				},
			}}},
		},
	}
}

func runTool(t *testing.T, hints Hints, args ...string) (code int, out, problems string) {
	t.Helper()
	var written, complaints bytes.Buffer
	code = Run(t.Context(), tool(), args, Streams{Out: &written, Err: &complaints}, func(error) int { return 1 }, hints)
	return code, written.String(), complaints.String()
}

func TestRead(t *testing.T) {
	for typed, want := range map[string]string{
		"exec web ls -l /":                      `exec ["web" "ls" "-l" "/"]`,
		"exec web ls --tenant x -- y":           `exec ["web" "ls" "--tenant" "x" "--" "y"]`,
		"exec web ls --help":                    `exec ["web" "ls" "--help"]`,
		"exec -it web sh":                       `exec input=true tty=true ["web" "sh"]`,
		"exec web -it -- sh -c x":               `exec input=true tty=true ["web" "sh" "-c" "x"]`,
		"exec web -it sh -i":                    `exec input=true tty=true ["web" "sh" "-i"]`,
		"exec -tw /src web pwd":                 `exec tty=true workdir=/src ["web" "pwd"]`,
		"exec -w/src web pwd":                   `exec workdir=/src ["web" "pwd"]`,
		"exec -- web ls -l":                     `exec ["web" "ls" "-l"]`,
		"--tenant blue exec web id":             `exec tenant=blue ["web" "id"]`,
		"run vm ls -t /opt":                     `run ["vm" "--" "ls" "-t" "/opt"]`,
		"run ls -t /opt":                        `run ["--" "ls" "-t" "/opt"]`,
		"run vm -t -- ls":                       `run tty=true ["vm" "--" "ls"]`,
		"run -- df -h":                          `run ["--" "df" "-h"]`,
		"run vm grep -- -x":                     `run ["vm" "--" "grep" "--" "-x"]`,
		"run gone -- df -h":                     `run ["gone" "--" "df" "-h"]`,
		"-o json list nodes":                    `[] nodes output=json []`,
		"list -ojson node --tenant=b":           `[] nodes output=json tenant=b []`,
		"list nodes --tail -5 -o=yaml":          `[] nodes output=yaml tail=-5 []`,
		"list nodes --label a=1,2 -l b --force": `["a=1,2" "b"] nodes force=true []`,
		"list nodes --force=false":              `[] nodes force=false []`,
		"logs web -f":                           `logs follow=true ["web"]`,
		"logs -f -f web":                        `logs follow=true ["web"]`,
		"logs -":                                `logs ["-"]`,
		"logs -- -f":                            `logs ["-f"]`,
		"logs follow --follow":                  `logs follow=true ["follow"]`,
		"-f web logs":                           `logs follow=true ["web"]`,
		"-f x.yaml apply":                       `apply file=x.yaml []`,
		"apply -file x.yaml y.yaml":             `apply file=x.yaml ["y.yaml"]`,
		"apply --file=-":                        `apply file=- []`,
		"version":                               "tool version 1",
		"-v":                                    "tool version 1",
	} {
		code, out, problems := runTool(t, Hints{}, strings.Fields(typed)...)
		if code != 0 || strings.TrimSpace(out) != want {
			t.Errorf("%s\n is %s, %d %s\nwant %s", typed, out, code, problems, want)
		}
	}
}

func TestLastValueCounts(t *testing.T) {
	const warning = "tool: warning: %s is given more than once; the last value counts\n"
	for typed, want := range map[string]struct{ out, warned string }{
		"apply -f a --file b -fc":          {"apply file=c []", "--file"},
		"--tenant a list nodes --tenant=b": {"[] nodes tenant=b []", "--tenant"},
		"--tenant a list nodes --tenant=":  {"[] nodes tenant= []", "--tenant"},
		"list nodes -l a -l b":             {`["a" "b"] nodes []`, ""},
		"logs -f web -f":                   {`logs follow=true ["web"]`, ""},
	} {
		if want.warned != "" {
			want.warned = fmt.Sprintf(warning, want.warned)
		}
		code, out, warned := runTool(t, Hints{}, strings.Fields(typed)...)
		if code != 0 || strings.TrimSpace(out) != want.out || warned != want.warned {
			t.Errorf("%s: exit code %d, %q, %q; want %q", typed, code, out, warned, want)
		}
	}
}

func TestEmptyValuesAreNotOmittedOnes(t *testing.T) {
	for typed, says := range map[string]string{
		"--tenant,,quit":       "--tenant is empty",
		"quit,--tenant= ":      "--tenant is empty",
		"list,nodes,-l,,-l,a":  "--label is empty",
		"apply,a,":             "argument 2 is empty",
		"apply,--,":            "argument 1 is empty",
		"run,,--,reboot":       "argument 1 is empty",
		"run,vm,--,echo,":      "",
		"exec,web,echo,":       "",
		"list,nodes,--output,": "",
	} {
		code, out, problems := runTool(t, Hints{Selectors: []string{"tenant", "label"}}, strings.Split(typed, ",")...)
		if refused := code == ExitUsage && out == ""; refused != (says != "") || !strings.Contains(problems, says) {
			t.Errorf("%s: exit code %d, %q, %q; want %q", typed, code, out, problems, says)
		}
	}
}

func TestSkipFlagParsing(t *testing.T) {
	var got []string
	app := &cli.App{Name: "tool", Commands: []*cli.Command{{
		Name: "stub", ArgsUsage: "[ARGUMENT…]", SkipFlagParsing: true,
		Action: func(c *cli.Context) error { got = c.Args().Slice(); return nil },
	}}}
	code := Run(t.Context(), app, []string{"stub", "--unknown", "x"}, Streams{}, nil)
	if code != 0 || !slices.Contains(got, "--unknown") {
		t.Errorf("exit code %d, arguments %q", code, got)
	}
}

func TestWrongLines(t *testing.T) {
	hints := Hints{
		Command: func(words []string) string {
			switch {
			case words[0] == "ps" || slices.Equal(words, []string{"list", "pods"}):
				return "list nodes"
			case words[0] == "planets":
				return "list moons"
			}
			return ""
		},
		Flags: map[string]string{"--namespace": "--tenant", "-n": "--tenant", "--selector": "--label", "list nodes --last": "--tail"},
	}
	for typed, want := range map[string]string{
		"ps -a":                      `tool has no command "ps"; use ` + "`tool list nodes`",
		"list pods -w":               `tool list has no command "pods"; use ` + "`tool list nodes`",
		"list nodes --selector a":    "unknown flag: --selector; use --label;",
		"exec --selector a":          "unknown flag: --selector; `tool exec",
		"list nodes --last 1":        "use --tail;",
		"list nodes --mail 1":        "unknown flag: --mail; `tool list",
		"edti":                       "did you mean edit?",
		"list -- nodes":              `tool list has no command "nodes"`,
		"planets":                    "`tool --help` lists the choices",
		"exit":                       "did you mean edit?",
		"quti":                       "`tool --help` lists the choices",
		"help nosuch":                `tool has no command "nosuch"`,
		"list nods":                  "did you mean nodes?",
		"list nodes --ouput json":    "unknown flag: --ouput; did you mean --output?; `tool list nodes --help` shows the flags",
		"list nodes --forse":         "unknown flag: --forse; `tool list",
		"list nodes --namespace x":   "unknown flag: --namespace; use --tenant; `tool list",
		"list nodes -n x":            "unknown flag: -n; use --tenant; `tool list",
		"--follow list nodes":        "unknown flag: --follow; `tool list nodes",
		"list nodes -o":              "-o needs a value; `tool list nodes --help` shows the flags",
		"list nodes --force=perhaps": "--force perhaps: write true or false",
		"list nodes --tail many":     "--tail many: write a whole number",
		"list nodes –o json":         "begins with a typographic dash: type -o",
		"list nodes —tail=3":         "type --tail",
		"list nodes x":               `"x" is one argument too many; use: tool list nodes`,
		"exec web":                   "COMMAND is missing; use: tool exec INSTANCE COMMAND…",
		"exec":                       "INSTANCE and COMMAND are missing",
		"run vm":                     "COMMAND is missing; use: tool run [NAME] -- COMMAND…",
		"run a b -- df":              `"b" is one argument too many`,
	} {
		code, out, problems := runTool(t, hints, strings.Fields(typed)...)
		if code != ExitUsage || out != "" || !strings.Contains(problems, want) || strings.Count(problems, "\n") != 1 {
			t.Errorf("%s: code %d, output %q, it says %s\nwant %s", typed, code, out, problems, want)
		}
	}
}

func TestHelpSections(t *testing.T) {
	hints := Hints{Sections: []Section{{"For experts", []string{"exec"}}, {"Hidden", []string{"secret"}}}}
	_, out, _ := runTool(t, hints, "help")
	general, rest, _ := strings.Cut(out, "\nFor experts:\n")
	if !strings.Contains(general, "\n  list ") || strings.Contains(general, "exec") || !strings.HasPrefix(rest, "  exec") || strings.Contains(out, "Hidden") {
		t.Errorf("the help is:\n%s", out)
	}
}

func TestHelp(t *testing.T) {
	const want = `List nodes

  tool list nodes

Usage: tool list nodes
Aliases: node

Flags:
  -o, --output VALUE     
      --tail LINES       the last LINES (default -1)
      --force            
  -l, --label KEY=VALUE  KEY=VALUE
  -h, --help             show this help

Shared flags:
      --tenant VALUE  
`
	for _, typed := range []string{"list nodes --help", "help list nodes", "list -h nodes x", "-h list node"} {
		if code, out, _ := runTool(t, Hints{}, strings.Fields(typed)...); code != 0 || cmp.Diff(want, out) != "" {
			t.Errorf("%s: code %d (-want +got): %s", typed, code, cmp.Diff(want, out))
		}
	}
	for _, typed := range []string{"", "help", "--help"} {
		if _, out, _ := runTool(t, Hints{}, strings.Fields(typed)...); !strings.Contains(out, "list        List things\n") || strings.Contains(out, "secret") {
			t.Errorf("%q: %s", typed, out)
		}
	}
}

func TestComplete(t *testing.T) {
	hints := Hints{Values: map[string]cli.BashCompleteFunc{"tenant": func(c *cli.Context) {
		fmt.Fprintf(c.App.Writer, "blue\ngreen\n%s\n", c.Command.Name)
	}}}
	for typed, want := range map[string]string{
		"_":                       "exec run logs apply quit edit list help completion :4",
		"li":                      "list :4",
		"help list _":             "nodes :4",
		"exec _":                  "web-1 web-2 :4",
		"exec web-2":              "web-2 :4",
		"exec web-2 _":            ":4",
		"exec web-2 ls _":         ":4",
		"exec web-2 -- -":         ":4",
		"logs _":                  "web-1 web-2 :4",
		"logs web-1 _":            ":4",
		"exec -":                  "--help --input --tenant --tty --workdir -h -i -t -w :4",
		"exec --t":                "--tenant --tty :4",
		"exec -w _":               ":0",
		"--tenant _":              "blue green tool :4",
		"list nodes --tenant=":    "blue green nodes :4",
		"list nodes --tenant=gr":  "green :4",
		"list nodes --output _":   "table wide json yaml :4",
		"list nodes --tail _":     ":4",
		"apply _":                 ":0",
		"nosuch _":                ":4",
		"list nodes --nosuch x _": ":4",
	} {
		words := []string{completeAlone}
		for word := range strings.FieldsSeq(typed) {
			words = append(words, strings.TrimPrefix(word, "_"))
		}
		code, out, problems := runTool(t, hints, words...)
		if got := strings.Join(strings.Fields(out), " "); got != want || code != 0 || problems != "" {
			t.Errorf("%s is completed with %s, want %s; code %d, %s", typed, got, want, code, problems)
		}
	}
	if _, out, _ := runTool(t, hints, completeWithHelp, "list", ""); out != "nodes\tList nodes\n:4\n" {
		t.Errorf("with help: %q", out)
	}
}
