package cli

import (
	"bytes"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/ccloudvm/instance"
)

// setUp reports a creation whose second task fails, and calls seen before the end of each task.
func setUp(p *progress, seen func()) {
	report := func(kind instance.EventKind, text string) {
		p.event(instance.Event{Kind: kind, Text: text, Time: time.Now()})
		time.Sleep(1001 * time.Millisecond) // never when the tree is drawn again
	}
	report(instance.PhaseBegins, "image")
	report(instance.PhaseNote, "download 1 of 200 MiB")
	report(instance.PhaseNote, "download 100 of 200 MiB")
	report(instance.PhaseBegins, "provisioning")
	report(instance.TaskBegins, "nginx is installed")
	seen()
	report(instance.TaskSucceeded, "nginx is installed")
	report(instance.Message, "it listens on port 80")
	report(instance.TaskBegins, "nginx answers")
	seen()
	report(instance.TaskFailed, "nginx answers")
	report(instance.LogTail, "curl: (7) Failed to connect\nsecond line")
	p.close(fmt.Errorf("failed"))
}

// TestProgressInPlace reads what a terminal of a few lines shows.
func TestProgressInPlace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		p := &progress{out: &out, height: func() int { return 4 }, began: time.Now(), stop: make(chan struct{})}
		p.done.Go(p.animate)
		var seen []string
		setUp(p, func() {
			p.mu.Lock()
			defer p.mu.Unlock()
			seen = append(seen, shown(out.String()))
		})
		want := []string{`
✓ image                                            3.0s
… provisioning                                     2.0s
  … nginx is installed                             1.0s`, `
✓ image                                            3.0s
… provisioning                                     5.0s
    it listens on port 80
  … nginx answers                                  1.0s`, `
✓ image                                            3.0s
✗ provisioning                                     7.0s
  ✓ nginx is installed                             1.0s
    it listens on port 80
  ✗ nginx answers                                  1.0s
    curl: (7) Failed to connect
    second line
`}
		if diff := cmp.Diff(want, append(seen, shown(out.String()))); diff != "" {
			t.Errorf("the terminal (-want +got):\n%s", diff)
		}
	})
}

// TestProgressInLines: a log has a line for each event.
func TestProgressInLines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		setUp(newProgress(&out, time.Now()), func() {})
		const want = `[  0.0s] image
[  1.0s]   download 1 of 200 MiB
[  3.0s] image: ok (3.0s)
[  3.0s] provisioning
[  4.0s]   nginx is installed
[  5.0s]   nginx is installed: ok (1.0s)
[  6.0s]   it listens on port 80
[  7.0s]   nginx answers
[  8.0s]   nginx answers: FAILED (1.0s)
[  9.0s]     curl: (7) Failed to connect
[  9.0s]     second line
[ 10.0s] provisioning: FAILED (7.0s)
`
		if diff := cmp.Diff(want, out.String()); diff != "" {
			t.Errorf("the log (-want +got):\n%s", diff)
		}
	})
}

// shown is what a terminal has on its screen and above it when it was sent a text.
func shown(text string) string {
	lines, row := []string{""}, 0
	codes := regexp.MustCompile(`^\x1b\[\??([0-9]*)([A-Za-z])`)
	for text != "" {
		if code := codes.FindStringSubmatch(text); code != nil {
			text = text[len(code[0]):]
			switch code[2] {
			case "A":
				n, _ := strconv.Atoi(code[1])
				row -= n
			case "J":
				lines = append(lines[:row:row], "")
			}
			continue
		}
		switch text[0] {
		case '\n':
			if row++; row == len(lines) {
				lines = append(lines, "")
			}
		case '\r':
		default:
			lines[row] += text[:1]
		}
		text = text[1:]
	}
	return "\n" + strings.Join(lines, "\n")
}
