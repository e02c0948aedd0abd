package create

import (
	"context"
	"io"
	"os"
	"regexp"
	"strings"
	"time"
	"unicode"

	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/internal/wait"
)

// A set-up's output also goes to the guest's console, so it can be shown even if the guest accepts
// no login.

const (
	maxConsole = 256 << 10       // bytes read from the end of a log
	maxShown   = 20              // lines
	consoleLag = 5 * time.Second // how far the console may lag, with hardware virtualisation
)

// consoleLine splits a console line into the service's name and its text.
var consoleLine = regexp.MustCompile(`^(?:\[ *[0-9.]+\] )?(?:([A-Za-z][\w.-]*)\[[0-9]+\]: )?(.*)$`)

// said is a line of the console.
type said struct{ who, text string }

// consoleEnd returns the last lines of a guest's console.
func consoleEnd(path string) (lines []said) {
	f, err := os.Open(path)
	if err != nil {
		return nil
	}
	defer f.Close()
	if info, err := f.Stat(); err == nil && info.Size() > maxConsole {
		f.Seek(-maxConsole, io.SeekEnd)
	}
	text, err := io.ReadAll(io.LimitReader(f, maxConsole))
	if err != nil {
		return nil
	}
	for line := range strings.Lines(string(text)) {
		parts := consoleLine.FindStringSubmatch(plainLine(line))
		if parts != nil && strings.TrimSpace(parts[2]) != "" && !strings.HasPrefix(parts[2], commandMark) {
			lines = append(lines, said{parts[1], parts[2]})
		}
	}
	return lines
}

var terminalCode = regexp.MustCompile("\x1b\\[[0-9;?]*[a-zA-Z]")

// plainLine removes control characters and escape sequences from a guest's line.
func plainLine(line string) string {
	return strings.Map(func(r rune) rune {
		if r == '\t' {
			return ' '
		}
		if !unicode.IsPrint(r) {
			return -1
		}
		return r
	}, terminalCode.ReplaceAllString(line, ""))
}

// ofTask returns the lines that a failed task wrote. whole reports whether both its first and its
// last report were found.
func ofTask(lines []said, task string) (of []said, whole bool) {
	word := func(line said) guest.Report {
		r, _ := guest.ParseReport(line.text)
		return r
	}
	begin := -1
	for i, line := range lines {
		if r := word(line); r.Word == guest.Task && r.Text == task {
			begin = i
		}
	}
	if begin < 0 {
		return nil, false
	}
	for _, line := range lines[begin+1:] {
		if line.who != lines[begin].who {
			continue
		}
		if word(line).Word == guest.Fail {
			return of, true
		}
		of = append(of, line)
	}
	return of, false
}

// showTask shows the end of a failed task's output, once that has reached the console.
func (p *provisioning) showTask(ctx context.Context, task string) {
	limit, cancel := context.WithTimeout(ctx, p.run.Stretch(consoleLag))
	defer cancel()
	for {
		lines := consoleEnd(p.console.Path)
		of, whole := ofTask(lines, task)
		if whole || !p.consoled || wait.Sleep(limit, pollEvery) != nil {
			p.show(of)
			return
		}
	}
}

// complaint matches errors and warnings of cloud-init and of package managers.
var complaint = regexp.MustCompile(`^(?:E|Err|Error|ERROR): |\[(?:WARNING|ERROR|CRITICAL)\]`)

// bootcmdFailed matches the warning that follows the output of a failed bootcmd.
var bootcmdFailed = regexp.MustCompile(`\[WARNING\]: Failed to run bootcmd`)

// complaints returns the errors and warnings among the lines, or all lines if there are none. Keys
// that are not in cloud-init's schema do no harm, so those warnings are left out.
func complaints(lines []said) (found []said) {
	var output []said // of cloud-init, since its stage began or it last complained
	for _, line := range lines {
		switch {
		case strings.Contains(line.text, "schema.py[WARNING]") || strings.HasPrefix(line.text, "ci-info:"):
		case complaint.MatchString(line.text):
			if bootcmdFailed.MatchString(line.text) {
				found = append(found, output...)
			}
			found, output = append(found, line), nil
		case stageLine.MatchString(line.text):
			output = nil
		case strings.HasPrefix(line.who, "cloud-init") || line.who == "sh":
			output = append(output, line)
		}
	}
	if len(found) == 0 {
		return lines
	}
	return found
}

// showComplaints shows what the console says about a failure.
func (p *provisioning) showComplaints() {
	p.show(complaints(consoleEnd(p.console.Path)))
}

func (p *provisioning) show(lines []said) {
	p.shown = true
	var text []string
	for _, line := range lines[max(0, len(lines)-maxShown):] {
		text = append(text, line.text)
	}
	p.say(instance.LogTail, strings.Join(text, "\n"), time.Now())
}
