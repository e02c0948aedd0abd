package create

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/workload"
)

// cloud-init runs a workload's commands as one script. Each is preceded by a call of ccloudvm_step
// (templates/ccloudvm/step.sh), which reports its number to the host. That lets a set-up continue
// after a reboot or a failure.

// ordersRestart matches commands after which the guest may be shutting down while the script
// continues.
var ordersRestart = regexp.MustCompile(`\b(reboot|shutdown|poweroff|halt|kexec|telinit|init [06])\b`)

// stepper returns a function that writes the calls of ccloudvm_step. After a command that may
// reboot the guest, every call checks whether it did. "&& :" keeps the status that a call passes on
// from triggering set -e.
func stepper() func(n int, done string) string {
	restart := ""
	return func(n int, done string) string {
		if ordersRestart.MatchString(done) {
			restart = " restart"
		}
		return fmt.Sprintf("ccloudvm_step %d%s && :", n, restart)
	}
}

// script holds the workload's commands, and ccloudvm's own before and after them.
type script struct {
	head, tail string
	commands   []string
}

var stepLine = regexp.MustCompile(`(?m)^ccloudvm_step [0-9]+(?: restart)?(?: && :)?\n`)

// parseScript parses the script that cloud-init wrote. A script without steps has no commands.
func parseScript(text string) script {
	steps := stepLine.FindAllStringIndex(text, -1)
	if len(steps) == 0 {
		return script{head: text}
	}
	s := script{head: text[:steps[0][0]], tail: text[steps[len(steps)-1][1]:]}
	for i := range steps[1:] {
		s.commands = append(s.commands, strings.TrimSuffix(text[steps[i][1]:steps[i+1][0]], "\n"))
	}
	return s
}

// only returns the script with only the numbered commands.
func (s script) only(numbers []int) string {
	var b strings.Builder
	step, done := stepper(), ""
	b.WriteString(s.head)
	for _, n := range numbers {
		b.WriteString(step(n, done) + "\n" + s.commands[n] + "\n")
		done = s.commands[n]
	}
	b.WriteString(step(len(s.commands), done) + "\n" + s.tail)
	return b.String()
}

// resumed is like only, for a new shell. It first restores the state that the shell had before the
// command first (rest.sh).
func (s script) resumed(first int, numbers []int) string {
	for _, command := range s.commands[:first] {
		if definesFunction(command) { // dash cannot save functions
			s.head += command + "\n"
		}
	}
	s.head += ". /run/ccloudvm-state\n"
	return s.only(numbers)
}

var (
	functionStart = regexp.MustCompile(`^\s*\w+\s*\(\)\s*\{\s`)
	blockEnd      = regexp.MustCompile(`[;\n]\s*\}`)
	// setsState matches a command that only changes the state of the shell.
	setsState = regexp.MustCompile("^((cd|export|umask|set|unset) [^;&|<>(`\n]*|\\w+=[^\\s;&|<>(`]*)$")
)

// definesFunction reports whether a command does nothing but define one shell function.
func definesFunction(command string) bool {
	command = strings.TrimSpace(command)
	end := blockEnd.FindStringIndex(command)
	return functionStart.MatchString(command) && end != nil && end[1] == len(command)
}

// from returns the numbers of the commands from n on.
func (s script) from(n int) (numbers []int) {
	for ; n < len(s.commands); n++ {
		numbers = append(numbers, n)
	}
	return numbers
}

// afterRestart returns the commands that a reboot kept from running. at is the last command that
// began; it runs again unless it caused the reboot.
func (s script) afterRestart(at int) []int {
	if at < len(s.commands) && ordersRestart.MatchString(s.commands[at]) {
		at++
	}
	return s.from(at)
}

// afterFailure returns the commands that resume a set-up which stopped at before[at]. They begin
// with the first that did not finish or has changed. Of tasks that succeeded, only the commands
// that set the shell's state are included.
func (s script) afterFailure(before []string, at int, tasks map[string]bool) (numbers []int) {
	before, at = s.upgrade(before, at)
	names, changed := tasksOf(s.commands), map[string]bool{}
	for i, command := range s.commands {
		if !slices.Contains(before, command) {
			changed[names[i]] = true
		}
	}
	done := func(i int) bool {
		succeeded, began := tasks[names[i]]
		return i < at && i < len(before) && before[i] == s.commands[i] && (succeeded || !began)
	}
	first := 0
	for first < len(s.commands) && done(first) {
		first++
	}
	for first > 0 && first < len(names) && names[first] != "" && names[first-1] == names[first] {
		first-- // a task is run as a whole
	}
	return slices.DeleteFunc(s.from(first), func(i int) bool {
		return tasks[names[i]] && !changed[names[i]] && !setsState.MatchString(s.commands[i]) && !definesFunction(s.commands[i])
	})
}

// Patterns for commands of the built-in workloads of 0.2: the removed ones, and the old mount.
var (
	retired = regexp.MustCompile(`^(grep -q " \$\(hostname\)\$" /etc/hosts \|\| echo .*` +
		`|install -d -o \S+ -m 700 \S+ && install -o \S+ -m 600 /root/.docker/config.json \S+` +
		`|systemctl daemon-reload && systemctl restart docker)$`)
	oldMount = regexp.MustCompile(`^(mkdir -p .+) && echo "(\S+) .* 0 0" >> /etc/fstab && mount `)
)

// upgrade translates the commands of a set-up that an earlier release began, and the number of the
// one that it stopped at. Otherwise our own changes would count as the user's, and everything after
// them would run again.
func (s script) upgrade(before []string, at int) (commands []string, stopped int) {
	stopped = at
	for i, command := range before {
		now := ""
		if len(commands) < len(s.commands) {
			now = s.commands[len(commands)]
		}
		if command != now && retired.MatchString(command) {
			if i < at {
				stopped--
			}
			continue
		}
		if m := oldMount.FindStringSubmatch(command); m != nil && strings.HasPrefix(now, m[1]+` && { grep -qF "`+m[2]+" ") {
			command = now
		}
		commands = append(commands, command)
	}
	return commands, stopped
}

// told matches the reports of tasks in a command (workload.Functions).
var told = regexp.MustCompile(`echo (task [^|]*|ok|fail) \| tee ` + regexp.QuoteMeta(workload.ChannelPath))

// tasksOf returns the task that each command belongs to, or "".
func tasksOf(commands []string) []string {
	names, task := make([]string, len(commands)), ""
	for i, command := range commands {
		ended := false
		for _, words := range told.FindAllStringSubmatch(command, -1) {
			report, _ := guest.ParseReport(words[1])
			if report.Word == guest.Task {
				task = report.Text
			}
			ended = report.Word != guest.Task
		}
		names[i] = task
		if ended {
			task = ""
		}
	}
	return names
}
