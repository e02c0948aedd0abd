// Package lineedit reads lines from a terminal, with editing, history and completion, and shares
// the terminal with the commands that run between the lines.
//
// golang.org/x/term edits and draws the line. This package adds what users of readline expect:
// Ctrl-C, Ctrl-R, Ctrl-Z, a list of completions, the keys of more terminals, and a history file.
package lineedit

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"

	"golang.org/x/term"

	"github.com/ciaocloud/ciao/internal/terminal"
)

// ErrInterrupted says that the user discarded the line with Ctrl-C.
var ErrInterrupted = fmt.Errorf("the line was discarded: %w", context.Canceled)

// Editor reads lines from a terminal. The terminal is in raw mode only during ReadLine.
type Editor struct {
	Input   *Input
	Out     io.Writer
	Plain   bool // Out cannot move the cursor, so the terminal driver does the editing
	History *History
	// Complete returns the completions of the text before the cursor.
	Complete func(ctx context.Context, before string) Completions

	keys keyboard
}

// ReadLine returns the next line. The error is io.EOF for Ctrl-D on an empty line, ErrInterrupted
// for Ctrl-C, and that of ctx when it ends. Lines are not added to the history.
func (e *Editor) ReadLine(ctx context.Context, prompt string) (string, error) {
	if e.Plain {
		return e.readPlain(ctx, prompt)
	}
	l := &editing{Editor: e, prompt: prompt}
	l.term = term.NewTerminal(struct {
		io.Reader
		io.Writer
	}{readerFunc(l.read), e.Out}, prompt)
	l.term.History = recalled{e.History}
	l.term.AutoCompleteCallback = func(line string, cursor int, r rune) (string, int, bool) {
		return l.control(ctx, line, cursor, string(r))
	}
	l.open = func() (err error) {
		if l.screen, err = terminal.OpenScreen(terminal.Streams{In: e.Input.Reader(ctx), Out: e.Out}, true); err == nil {
			e.keys.in = l.screen.Keys
			l.term.SetBracketedPasteMode(true)
		}
		return err
	}
	if err := l.open(); err != nil {
		return "", err
	}
	defer l.close()
	defer l.followSize(ctx)()

	line, err := l.term.ReadLine()
	if errors.Is(err, ErrInterrupted) {
		fmt.Fprint(e.Out, "^C")
	}
	if err != nil {
		fmt.Fprint(e.Out, "\r\n")
	}
	return line, err
}

// DiscardPaste drops the pasted lines that were not read yet.
func (e *Editor) DiscardPaste() { e.keys.pasted = "" }

func (e *Editor) readPlain(ctx context.Context, prompt string) (string, error) {
	fmt.Fprint(e.Out, prompt)
	in := e.Input.Reader(ctx)
	oneByte := readerFunc(func(p []byte) (int, error) { return in.Read(p[:1]) })
	line, err := bufio.NewReader(oneByte).ReadString('\n')
	if err != nil {
		fmt.Fprintln(e.Out)
		return "", err
	}
	return strings.TrimRight(line, "\r\n"), nil
}

// editing is the state of one line.
type editing struct {
	*Editor
	prompt string
	term   *term.Terminal
	screen *terminal.Screen
	open   func() error // takes the terminal
	width  atomic.Int64
	search *search // nil unless Ctrl-R was pressed
	tabbed bool    // the last key was a Tab that listed too many completions
}

// close gives the terminal back.
func (l *editing) close() {
	l.screen.Close()
	l.term.SetBracketedPasteMode(false)
}

// followSize keeps the line as wide as the window until stop is called.
func (l *editing) followSize(ctx context.Context) (stop func()) {
	resize := func(width, height int) {
		if width <= 0 { // a serial line has no size
			width = 80
		}
		l.width.Store(int64(width))
		_ = l.term.SetSize(width, height) // fails only if the terminal is gone, and then so does reading
	}
	screen := l.screen
	resize(screen.Size())
	ctx, cancel := context.WithCancel(ctx)
	var following sync.WaitGroup
	following.Go(func() { screen.Follow(ctx, resize) })
	return func() { cancel(); following.Wait() }
}

// read gives x/term one key. Characters are marked as pasted: otherwise it would complete at a
// pasted tab, and silently drop what is beyond 4096 characters.
func (l *editing) read(p []byte) (int, error) {
	k, err := l.keys.next()
	l.tabbed = l.tabbed && k == key{text: keyTab}
	var first string
	if l.search != nil && err == nil {
		if first = keySearch; l.search.press(k, l.History) {
			return copy(p, keySearch), nil
		}
	}
	switch {
	case err != nil:
		return 0, err
	case k.literal:
		return copy(p, first+pasteStart+k.text+pasteEnd), nil
	case k.text == keyInterrupt: // x/term would report EOF
		return copy(p, first+keyEnd), ErrInterrupted
	}
	return copy(p, first+k.text), nil
}

// control handles the keys that x/term does not know.
func (l *editing) control(ctx context.Context, line string, cursor int, pressed string) (string, int, bool) {
	switch pressed {
	case keyTab:
		before := l.complete(ctx, line[:cursor], line[cursor:])
		return before + line[cursor:], len(before), true
	case keySearch:
		if l.search == nil {
			l.search = &search{original: line, match: line, index: -1}
		}
		prompt, match := l.search.prompt(), l.search.match
		if l.search.done {
			prompt, l.search = l.prompt, nil
		}
		l.term.SetPrompt(prompt)
		l.print("")
		return match, len(match), true
	case keySuspend:
		l.close()
		suspend()
		if l.open() == nil {
			l.print("")
		}
	}
	return "", 0, false
}

// print writes text in place of the prompt, and draws the prompt and the line again below it.
func (l *editing) print(text string) {
	const eraseBelow = "\x1b[J"
	fmt.Fprint(l.term, eraseBelow+text)
}

// recalled lets x/term read the history, but not add to it.
type recalled struct{ *History }

// Add implements term.History.
func (recalled) Add(string) {}
