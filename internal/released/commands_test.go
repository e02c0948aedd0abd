package released

import (
	"bytes"
	"context"
	"iter"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/ciaocloud/ciao/bat/runner"
	"github.com/ciaocloud/ciao/bat/suite"
	ccloudvm "github.com/ciaocloud/ciao/ccloudvm/cli"
	"github.com/ciaocloud/ciao/cluster/cli"
	"github.com/ciaocloud/ciao/cluster/daemon/hostcli"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/internal/terminal"
	"github.com/ciaocloud/ciao/singlevm"
)

// programs run each program with arguments and return its exit code.
var programs = map[string]func(ctx context.Context, args []string, streams terminal.Streams) int{
	"bat": func(ctx context.Context, args []string, streams terminal.Streams) int {
		return runner.Main(ctx, "test", suite.All(), args, streams)
	},
	"ccloudvm": func(ctx context.Context, args []string, streams terminal.Streams) int {
		return ccloudvm.Run(ctx, "test", args, streams)
	},
	"ciao": func(ctx context.Context, args []string, streams terminal.Streams) int {
		return cli.Main(ctx, "test", hostcli.Commands{}, args, streams)
	},
	"singlevm": func(ctx context.Context, args []string, streams terminal.Streams) int {
		return singlevm.Main(ctx, "test", args, streams)
	},
}

// withoutCluster hides the user's clusters and contexts.
func withoutCluster(t *testing.T) {
	t.Helper()
	for _, setting := range os.Environ() {
		if name, _, _ := strings.Cut(setting, "="); strings.HasPrefix(name, "CIAO_") {
			t.Setenv(name, "")
			_ = os.Unsetenv(name) // Setenv has accepted the name
		}
	}
	t.Setenv("HOME", t.TempDir())
}

// run runs a line as a user who has no cluster.
func run(t *testing.T, line ...string) (code int, out, err string) {
	t.Helper()
	withoutCluster(t)
	var said, complained bytes.Buffer
	code = programs[line[0]](t.Context(), line[1:], terminal.Streams{In: strings.NewReader(""), Out: &said, Err: &complained})
	return code, said.String(), complained.String()
}

// complete asks a program what may follow the words, as a shell does when somebody presses the tab
// key. The last answer is :4, or :0 where names of files are offered as well.
func complete(t *testing.T, command []string, more ...string) []string {
	t.Helper()
	_, offered, _ := run(t, slices.Concat(command[:1], []string{"__complete"}, command[1:], more)...)
	var words []string
	for line := range strings.Lines(offered) {
		word, _, _ := strings.Cut(strings.TrimSuffix(line, "\n"), "\t")
		words = append(words, word)
	}
	return words
}

// commands are the released ones with their flags, from lines like `ciao logs: --follow --tail`.
func commands(t *testing.T) iter.Seq2[[]string, []string] {
	return func(yield func(command, flags []string) bool) {
		for line := range lines(t, "commands") {
			command, flags, _ := strings.Cut(line, ":")
			if !yield(strings.Fields(command), strings.Fields(flags)) {
				return
			}
		}
	}
}

func TestCommands(t *testing.T) {
	if *record {
		recordCommands(t)
	}
	for command, flags := range commands(t) {
		if last := len(command) - 1; last > 0 && !slices.Contains(complete(t, command[:last], ""), command[last]) {
			t.Errorf("`%s` had the command %s", strings.Join(command[:last], " "), command[last])
		}
		has := complete(t, command, "-")
		for _, flag := range flags {
			if !slices.Contains(has, flag) {
				t.Errorf("`%s` had the flag %s", strings.Join(command, " "), flag)
			}
		}
	}
}

// TestCompletions reads what was offered for arguments and for values of flags, without a cluster:
// `ciao … --state: active failed :4` is about each command with that flag, unless the command has
// its own line for the flag.
func TestCompletions(t *testing.T) {
	require.Slow(t)
	listed := map[string]bool{}
	for line := range lines(t, "completions") {
		place, _, _ := strings.Cut(line, ": ")
		listed[place] = true
	}
	for line := range lines(t, "completions") {
		place, offered, _ := strings.Cut(line, ": ")
		words := strings.Fields(place)
		if words[1] != "…" {
			flag := ""
			if last := len(words) - 1; strings.HasPrefix(words[last], "-") {
				words, flag = words[:last], words[last]
			}
			offers(t, words, flag, offered)
			continue
		}
		for command, flags := range commands(t) {
			if command[0] == words[0] && slices.Contains(flags, words[2]) && !listed[strings.Join(command, " ")+" "+words[2]] {
				offers(t, command, words[2], offered)
			}
		}
	}
}

func offers(t *testing.T, command []string, flag, words string) {
	t.Helper()
	more := []string{flag, ""}
	if flag == "" {
		more = more[1:]
	}
	has := complete(t, command, more...)
	for word := range strings.FieldsSeq(words) {
		if !slices.Contains(has, word) {
			t.Errorf("`%s %s` is completed with %q, and was with %s", strings.Join(command, " "), flag, has, words)
		}
	}
}

// TestHelp checks that the help of each command describes all its flags, begins with an example and
// fits on a screen.
func TestHelp(t *testing.T) {
	for command, flags := range commands(t) {
		if len(command) > 1 && command[1] == "help" {
			continue
		}
		name := strings.Join(command, " ")
		code, out, _ := run(t, append(command, "--help")...)
		words := strings.FieldsFunc(out, func(r rune) bool { return strings.ContainsRune(" ,=[]\n", r) })
		usage := flagUsage(t, command)
		for _, flag := range flags {
			// The help omits long aliases, which have the usage text of their flag.
			if code != 0 || !slices.ContainsFunc(words, func(word string) bool { return word == flag || usage[word] != "" && usage[word] == usage[flag] }) {
				t.Errorf("`%s --help` (exit code %d) does not name %s", name, code, flag)
			}
		}
		if paragraphs := strings.Split(out, "\n\n"); !strings.HasPrefix(paragraphs[1], "  ") || !strings.Contains(paragraphs[1], name) {
			t.Errorf("the help of `%s` does not begin with an example:\n%s", name, out)
		}
		lines := strings.Split(out, "\n")
		if wide := slices.IndexFunc(lines, func(line string) bool { return utf8.RuneCountInString(line) > 100 }); wide >= 0 || len(lines) > 41 {
			t.Errorf("the help of `%s` does not fit on a screen; it has %d lines, or too long a one:\n%s", name, len(lines)-1, lines[max(0, wide)])
		}
	}
}

// flagUsage maps each flag of a command to the text that completion shows for it.
func flagUsage(t *testing.T, command []string) map[string]string {
	t.Helper()
	_, offered, _ := run(t, slices.Concat(command[:1], []string{"__complete"}, command[1:], []string{"-"})...)
	usage := map[string]string{}
	for line := range strings.Lines(offered) {
		flag, text, _ := strings.Cut(line, "\t")
		usage[flag] = text
	}
	return usage
}

// TestFlagTwice checks that a wrapper's flag can be overridden in every program.
func TestFlagTwice(t *testing.T) {
	for _, line := range []string{
		"bat --list -o bad -o text",
		"ccloudvm instances -o bad -o json",
		"ciao --tenant a --tenant b completion bash",
		"singlevm templates -o bad --output json",
	} {
		code, out, warning := run(t, strings.Fields(line)...)
		if code != 0 || out == "" || !strings.Contains(warning, "the last value counts") {
			t.Errorf("%s: exit code %d, standard error %q", line, code, warning)
		}
	}
}

// TestExitCodes reads lines like `2 ciao logs`.
func TestExitCodes(t *testing.T) {
	for line := range lines(t, "exits") {
		want, command, _ := strings.Cut(line, " ")
		t.Run(command, func(t *testing.T) {
			code, out, complaint := run(t, strings.Fields(command)...)
			if strconv.Itoa(code) != want {
				t.Errorf("exit code %d, want %s: %s", code, want, complaint)
			}
			if (out != "") != (code == 0) || (complaint != "") != (code != 0) {
				t.Errorf("results belong on standard output, and complaints on standard error: exit code %d, %q, %q", code, out, complaint)
			}
		})
	}
}
