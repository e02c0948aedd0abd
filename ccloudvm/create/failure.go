package create

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/guestos"
)

// A set-up fails where cloud-init reports an error: when a module fails, or the script of runcmd
// does. That script's status is its last command's, so earlier failures are only warnings.

// outputLog is where cloud-init and rest.sh write the output of commands.
const outputLog = "/var/log/cloud-init-output.log"

// commandMark precedes the number of a command in the output (step.sh).
const commandMark = "[ccloudvm] command "

// commandFailed shows the output of the command that ended the set-up, and returns the error that
// names it. status is 0 if it is not known.
func (c *creation) commandFailed(ctx context.Context, g *guestos.Guest, status int) error {
	n := c.guest.step
	var log guest.Output
	if g.Run(ctx, guest.Command{Argv: []string{"sudo", "-n", "tail", "-c", strconv.Itoa(maxConsole), outputLog}, Stdout: &log}) == nil {
		c.guest.show(outputOf(log.String(), n))
	}
	if len(c.guest.commands) == 0 { // only the guest knows what a Jinja template came to
		text, _ := guestos.AsRoot(ctx, g, "commands.sh", nil, "all")
		c.guest.commands = parseScript(text).commands
	}
	how := "failed"
	if status != 0 {
		how = fmt.Sprintf("exited with status %d", status)
	}
	return ccloudvm.GuestError(nil, "the set-up failed: %s %s", c.guest.quote(n), how)
}

// outputOf returns what the latest run of a command wrote to the log.
func outputOf(log string, n int) (lines []said) {
	mark := commandMark + strconv.Itoa(n) + "\n"
	if at := strings.LastIndex(log, mark); at >= 0 {
		log = log[at+len(mark):]
	}
	log, _, _ = strings.Cut(log, commandMark)
	for line := range strings.Lines(log) {
		if afterScript.MatchString(line) {
			break
		}
		if line = plainLine(line); strings.TrimSpace(line) != "" {
			lines = append(lines, said{text: line})
		}
	}
	return lines
}

// afterScript matches what cloud-init logs when the script has failed.
var afterScript = regexp.MustCompile(`\[WARNING\]: Failed to run module scripts.user`)

// The parts of an error in cloud-init's result, which is the Python representation of a module's
// name and an exception.
var (
	moduleError  = regexp.MustCompile(`(?s)^\('([\w-]+)', \w+\(["']?(.*?)["']?\)\)$`)
	processError = regexp.MustCompile(`Command: \[(.*?)\](?:\\n|\n)Exit code: (\d+)`)
	userScripts  = regexp.MustCompile(`^\('scripts.user'`)
)

// explain rewrites an error of cloud-init for the user. userData is the instance's cloud-config.
func explain(failure string, userData []byte) string {
	parts := moduleError.FindStringSubmatch(failure)
	if parts == nil {
		return plainLine(failure)
	}
	module, detail := parts[1], parts[2]
	if process := processError.FindStringSubmatch(detail); process != nil {
		command := strings.NewReplacer("', '", " ", "'", "").Replace(process[1])
		if module == "bootcmd" { // cloud-init names only the temporary script
			command = cmp.Or(brief(lastBootCommand(userData)), command)
		}
		detail = fmt.Sprintf("`%s` exited with status %s", command, process[2])
	}
	return plainLine(module + ": " + password.ReplaceAllString(detail, "://"))
}

func lastBootCommand(userData []byte) string {
	var config struct{ Bootcmd []any }
	if yaml.Unmarshal(userData, &config) != nil || len(config.Bootcmd) == 0 {
		return ""
	}
	last := config.Bootcmd[len(config.Bootcmd)-1]
	if words, isList := last.([]any); isList {
		return strings.TrimSpace(fmt.Sprintln(words...))
	}
	return fmt.Sprint(last)
}
