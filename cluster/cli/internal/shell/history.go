package shell

import (
	"path/filepath"
	"strconv"
	"strings"

	"github.com/ciaocloud/ciao/cluster/cli/internal/display"
	"github.com/ciaocloud/ciao/cluster/cli/internal/othertools"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/cmdline"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
	"github.com/ciaocloud/ciao/internal/lineedit"
	"github.com/ciaocloud/ciao/internal/lists"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// secret matches commands that may hold a credential.
var secret = lazyregexp.New(`(?is)` + strings.Join([]string{
	`ciao_(key|session|invitation)_|ciao1\.`, // our own
	`passw|passphrase|secret|private.key|authorization|bearer `,
	`(token|key|pass|pwd|auth)"?[=:]|-(token|api-?key|pass|auth) `,
	`\bauth["']? +\S|requirepass|masterauth|identified +by`, // Redis and SQL
	`://[^/ ]*:[^/ ]*@`,
	`(mysql|mariadb).* -p|redis-cli.* -a |curl.* (-u|--user)`,
}, "|"))

// MayHoldSecret reports whether a command line may contain a credential.
func MayHoldSecret(line string) bool { return secret.MatchString(line) }

func (sh *Shell) openHistory() *lineedit.History {
	file := ""
	if contexts, err := client.UserContexts(); err == nil {
		file = filepath.Join(contexts.Directory, "history")
	}
	history, err := lineedit.OpenHistory(file)
	sh.warnOfHistory(err)
	return history
}

func (sh *Shell) warnOfHistory(err error) {
	if err != nil {
		display.Tell(sh.streams.Err, "warning: the history of this shell is not saved: %v", err)
	}
}

// record adds a command to the history, without its here-document. The file gets only commands that
// exist and hold no credential: a password that is pasted at the prompt is no command.
func (sh *Shell) record(history *lineedit.History, command cmdline.Command) {
	line := command.Text
	if strings.Contains(line, "\n") {
		line = strings.Join(lists.Map(command.Words, quoteOnOneLine), " ")
	}
	history.Remember(line)
	words := withoutProgram(command.Words)
	if len(words) == 0 || strings.HasPrefix(command.Text, " ") || MayHoldSecret(line) || MayHoldSecret(strings.Join(words, " ")) {
		return
	}
	app, _ := sh.program.Commands(false)
	flag, _, _ := strings.Cut(words[0], "=")
	if known := app.Command(words[0]); known != nil && !known.Hidden || known == nil && othertools.Knows(words[0]) || words[0] == "help" || isFlag.MatchString(flag) {
		sh.warnOfHistory(history.Save(line))
	}
}

var isFlag = lazyregexp.New(`^(-[a-z]|--[a-z][a-z-]*)$`)

func quoteOnOneLine(word string) string {
	if !strings.Contains(word, "\n") {
		return terminal.Quote(word)
	}
	quoted := strconv.Quote(word)
	return "$'" + strings.NewReplacer(`\\`, `\\`, `\"`, `"`, `'`, `\'`).Replace(quoted[1:len(quoted)-1]) + "'"
}
