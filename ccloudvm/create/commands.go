package create

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/workload"
)

// The commands of a workload are one script in the guest, as cloud-init wants it. In front of each
// stands a call of the function ccloudvm_step (ccloudvm/cloud-config.yaml), which tells the host
// its number. So a set-up can go on where a restart or a failure has cut it off.

// ordersRestart finds commands after which the guest may be going down, though the script runs on.
var ordersRestart = regexp.MustCompile(`\b(reboot|shutdown|poweroff|halt|kexec|telinit|init [06])\b`)

// stepper makes those calls; "&& :" keeps the status that they pass on from triggering `set -e`.
// From a command on that may restart the guest, what follows has to see
// whether it did.
func stepper() func(n int, done string) string {
	restart := ""
	return func(n int, done string) string {
		if ordersRestart.MatchString(done) {
			restart = " restart"
		}
		return fmt.Sprintf("ccloudvm_step %d%s && :", n, restart)
	}
}

// script is the workload's commands between what every instance has.
type script struct {
	head, tail string
	commands   []string
}

var stepLine = regexp.MustCompile(`(?m)^ccloudvm_step [0-9]+(?: restart)?(?: && :)?\n`)

// parseScript reads what cloud-init wrote. A script without steps has no commands.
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

// only is the script with some of its commands, by their numbers.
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

// from are the numbers of the commands from one on.
func (s script) from(n int) (numbers []int) {
	for ; n < len(s.commands); n++ {
		numbers = append(numbers, n)
	}
	return numbers
}

// afterRestart are the commands that a restart kept from running, when the command at was the last
// one that began. It is run again, unless it is the one that restarted the guest.
func (s script) afterRestart(at int) []int {
	if at < len(s.commands) && ordersRestart.MatchString(s.commands[at]) {
		at++
	}
	return s.from(at)
}

// afterFailure are the commands with which a set-up goes on that was cut off at a command of
// before: from the first one on that did not get through or has changed, without the tasks that
// succeeded. tasks says of those that began whether they did.
func (s script) afterFailure(before []string, at int, tasks map[string]bool) (numbers []int) {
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

// told finds what a command tells the host of tasks (workload.Functions).
var told = regexp.MustCompile(`echo (task [^|]*|ok|fail) \| tee ` + regexp.QuoteMeta(workload.ChannelPath))

// tasksOf names the task that each command belongs to; "" is none.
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
