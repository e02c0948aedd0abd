package terminal

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"time"
)

// Interruptible returns when read does, or when ctx ends. Opening and reading a file cannot be
// cancelled, and a pipe may never end, so read is then left to the end of the process.
func Interruptible[T any](ctx context.Context, read func() (T, error)) (T, error) {
	var result, none T
	done := make(chan error, 1)
	go func() {
		var err error
		result, err = read()
		done <- err
	}()
	select {
	case err := <-done:
		return result, err
	case <-ctx.Done():
		return none, fmt.Errorf("interrupted while reading; nothing was changed: %w", ctx.Err())
	}
}

// FileTitle is a file's name in messages.
func FileTitle(name string) string {
	if name == "-" {
		return "standard input"
	}
	return name
}

// Unique drops repeated arguments, and keeps the order.
func Unique(names []string) []string {
	var list []string
	seen := map[string]bool{}
	for _, name := range names {
		if !seen[name] {
			seen[name] = true
			list = append(list, name)
		}
	}
	return list
}

// Also joins two errors, either of which may be nil, in one sentence.
func Also(first, second error) error {
	if first == nil || second == nil {
		return cmp.Or(first, second)
	}
	return fmt.Errorf("%w; %w", first, second)
}

// Notes returns a function that prints the notes about a file of another system.
func Notes(stderr io.Writer) func(note string) {
	return func(note string) { fmt.Fprintln(stderr, "note:", Escape(note)) }
}

// LookupTimeout bounds the listing of names for completion and hints.
const LookupTimeout = 2 * time.Second
