package egress

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	maxLogSize = 512 << 10 // of each of the log's two files
	logTime    = "2006-01-02T15:04:05.000Z07:00"
	maxRecent  = 5
	// repeatPause is how long further attempts to reach a destination are left out of the log.
	repeatPause = time.Second
	maxRepeats  = 64 // destinations in that time
)

// Log has a line for each of the latest requests that were refused or failed.
type Log struct {
	Path string

	mu       sync.Mutex
	attempts []attempt // of the last repeatPause
}

type attempt struct {
	to string
	at time.Time
}

// repeats reports whether an attempt must be left out of the log: a recent one had the same
// destination, possibly without a search domain, or there were too many.
func (l *Log) repeats(to string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.attempts = slices.DeleteFunc(l.attempts, func(a attempt) bool { return time.Since(a.at) >= repeatPause })
	if len(l.attempts) == maxRepeats || slices.ContainsFunc(l.attempts, func(a attempt) bool { return strings.HasPrefix(to+".", a.to+".") }) {
		return true
	}
	l.attempts = append(l.attempts, attempt{to, time.Now()})
	return false
}

// add appends a line. It ignores errors: the guest stays confined without a log.
func (l *Log) add(text string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if info, err := os.Stat(l.Path); err == nil && info.Size() >= maxLogSize {
		os.Rename(l.Path, l.Path+".1")
	}
	if file, err := os.OpenFile(l.Path, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600); err == nil {
		defer file.Close()
		fmt.Fprintf(file, "%s %.512s\n", time.Now().Format(logTime), strings.Map(printable, text))
	}
}

// printable replaces control characters, which an error may quote from a server's response.
func printable(r rune) rune {
	if r < ' ' || r > '~' {
		return '?'
	}
	return r
}

// Text returns all lines, oldest first.
func (l *Log) Text() string {
	older, _ := os.ReadFile(l.Path + ".1")
	newer, _ := os.ReadFile(l.Path)
	return string(older) + string(newer)
}

// Since returns the last few distinct messages that were logged after start.
func (l *Log) Since(start time.Time) (messages []string) {
	for _, line := range slices.Backward(strings.Split(l.Text(), "\n")) {
		stamp, text, _ := strings.Cut(line, " ")
		if at, err := time.Parse(logTime, stamp); err == nil && at.After(start) && len(messages) < maxRecent && !slices.Contains(messages, text) {
			messages = slices.Insert(messages, 0, text)
		}
	}
	return messages
}
