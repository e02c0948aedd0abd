//go:build unix

package lineedit

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/creack/pty"
)

// readLines returns the lines that keys make, with "^C" for a discarded one.
func readLines(t *testing.T, keys string) (lines []string) {
	t.Helper()
	person, screen, err := pty.Open()
	if err != nil {
		t.Fatal(err)
	}
	defer person.Close()
	defer screen.Close()
	go io.Copy(io.Discard, person)
	editor := &Editor{
		Input:   NewInput(strings.NewReader(keys)),
		Out:     screen,
		History: &History{lines: []string{"stop one", "list", "stop two"}},
		Complete: func(_ context.Context, before string) Completions {
			start := strings.LastIndexByte(before, ' ') + 1
			words := slices.DeleteFunc([]string{"café", "cafè", "dir/", "list"}, func(w string) bool { return !strings.HasPrefix(w, before[start:]) })
			return Completions{Start: start, Words: words, Escape: strings.ToUpper}
		},
	}
	for {
		switch line, err := editor.ReadLine(t.Context(), "> "); {
		case errors.Is(err, ErrInterrupted):
			lines = append(lines, "^C")
		case err != nil:
			return lines
		default:
			lines = append(lines, line)
		}
	}
}

func TestKeys(t *testing.T) {
	long := strings.Repeat("x", 5000)
	for name, test := range map[string]struct{ keys, want string }{
		"line endings":        {"a\rb\nc\r\nd\r", "a|b|c|d"},
		"Ctrl-C":              {"a\x03b\r", "^C|b"},
		"Ctrl-D":              {"ab\x01\x04\r\x04c\r", "b"},
		"other terminals":     {"b c\x1b[1~a\x1bOFd\x1b[1;5D_\x1b[15~\x1b\r", "ab _cd"},
		"invalid UTF-8":       {"a\xe9\rb\r", "a|b"},
		"long line":           {long + "\r", long},
		"history":             {"\x1b[A\x1bOA\r", "list"},
		"search":              {"\x12stop\x12\r\x12li\x05!\rkept\x12two\x07\r\x12x\x03", "stop one|list!|kept|^C"},
		"completion":          {"l\tx\rd\tx\rc\t\rz\t\r", "LIST x|DIR/x|CAF|z"},
		"completion mid-line": {"l x\x01\x06\t!\r", "LIST! x"},
		"paste":               {"\x1b[200~l\ta\r\nb\x1b\x04\nc\x1b[201~d\r", "l\ta|b|cd"},
	} {
		if got := strings.Join(readLines(t, test.keys), "|"); got != test.want {
			t.Errorf("%s: %.80q, want %.80q", name, got, test.want)
		}
	}
}

func TestAbandonedReadLosesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stream, typing := io.Pipe()
		input := NewInput(stream)
		ctx, abandon := context.WithCancel(t.Context())
		go io.Copy(io.Discard, input.Reader(ctx))
		synctest.Wait()
		abandon()
		io.WriteString(typing, "typed")
		typing.Close()
		if text, err := io.ReadAll(input.Reader(t.Context())); string(text) != "typed" || err != nil {
			t.Errorf("the next reader got %q, %v", text, err)
		}
	})
}

func TestHistoryIsSharedBoundedAndPrivate(t *testing.T) {
	file := filepath.Join(t.TempDir(), "history")
	var old strings.Builder
	for i := range maxHistory {
		fmt.Fprintln(&old, "old", i)
	}
	if err := os.WriteFile(file, []byte(old.String()), 0o644); err != nil {
		t.Fatal(err)
	}
	var shells sync.WaitGroup
	for _, line := range []string{"a", "b"} {
		history, _ := OpenHistory(file)
		shells.Go(func() {
			if err := history.Save(line); err != nil {
				t.Error(err)
			}
		})
	}
	shells.Wait()
	history, err := OpenHistory(file)
	if err != nil || history.Len() != maxHistory || history.At(maxHistory-1) != "old 2" || !strings.Contains("aba", history.At(0)+history.At(1)) {
		t.Errorf("%d lines, the last are %q; %v", history.Len(), history.lines[history.Len()-2:], err)
	}
	if info, err := os.Stat(file); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the file is %v, %v", info, err)
	}
}
