package screen

import (
	"fmt"
	"io"
	"slices"
	"unicode/utf8"

	uv "github.com/charmbracelet/ultraviolet"
	"github.com/charmbracelet/x/ansi"
	"github.com/charmbracelet/x/vt"

	"github.com/ciaocloud/ciao/cluster"
)

// Scrollback is how many lines a terminal keeps above its screen.
const Scrollback = 500

// An emulator is a vt.Emulator that is safe to give any output. vt gets only text in clusters of
// bounded size and the sequences of sequences.go. It is not safe for concurrent use.
type emulator struct {
	vt      *vt.Emulator
	decoder *decoder
	history history
	answers []byte // to queries; the caller takes them

	modes
	text []byte // decoded, and not yet printed
	// A wide character has filled the row. vt would overwrite it with the next character.
	wrapNext bool
	// The main screen, while the alternate one is shown. vt's own alternate screen keeps 10,000
	// lines of scrollback, which cannot be changed.
	main       []uv.Line
	mainCursor uv.Position
}

// modes are those that vt lacks or does not reveal.
type modes struct {
	applicationKeys bool
	bracketedPaste  bool
	cursorHidden    bool
	insert          bool
	noWrap          bool
	graphics        [2]bool // whether G0 and G1 are the line-drawing set
	shift           int     // which of them is in use
}

func newEmulator(size cluster.TerminalSize) *emulator {
	e := &emulator{history: history{limit: Scrollback}}
	e.restart(size)
	return e
}

// restart begins with an empty screen, and keeps the scrollback.
func (e *emulator) restart(size cluster.TerminalSize) {
	*e = emulator{history: e.history, vt: vt.NewEmulator(size.Width, size.Height)}
	e.vt.SetScrollbackSize(Scrollback)
	// vt blocks until somebody reads its answer to a query. It gets none, but must never block.
	if pipe, ok := e.vt.InputPipe().(io.Closer); ok {
		_ = pipe.Close()
	}
	e.decoder = newDecoder(ansi.Handler{
		Print:     func(r rune) { e.text = utf8.AppendRune(e.text, r) },
		Execute:   e.control,
		HandleEsc: e.escape,
		HandleCsi: e.csi,
		HandleOsc: e.osc,
	})
}

func (e *emulator) size() cluster.TerminalSize {
	return cluster.TerminalSize{Width: e.vt.Width(), Height: e.vt.Height()}
}

// guarded calls f, and resets the screen if it panics: one terminal must not end the process.
func (e *emulator) guarded(f func()) {
	size := e.size()
	defer func() {
		if recover() != nil {
			e.restart(size)
			e.write([]byte("[The terminal was reset after output that it could not process.]\r\n"))
		}
	}()
	f()
}

func (e *emulator) write(output []byte) {
	e.decoder.write(output)
	e.flush()
}

// send passes trusted bytes to vt, and moves the lines that scroll off into the history.
func (e *emulator) send(data []byte) {
	_, _ = e.vt.Write(data) // fails only after Close
	scrolled := e.vt.Scrollback()
	if e.main == nil {
		for i := range scrolled.Len() {
			e.history.add(renderRow(scrolled.Line(i), -1))
		}
	}
	scrolled.Clear()
}

func (e *emulator) sendf(format string, args ...any) { e.send(fmt.Appendf(nil, format, args...)) }

func (e *emulator) moveTo(p uv.Position) { e.sendf("\x1b[%d;%df", p.Y+1, p.X+1) }

// flush prints the decoded text.
func (e *emulator) flush() {
	for text := e.text; len(text) > 0; {
		plain := slices.IndexFunc(text, func(b byte) bool { return b >= utf8.RuneSelf }) - 1
		if plain < -1 {
			plain = len(text)
		}
		if plain > 0 && !e.insert && !e.wrapNext {
			e.send(text[:plain])
			text = text[plain:]
			continue
		}
		cluster, width, rest := nextCluster(text)
		e.print(cluster, width)
		text = rest
	}
	e.text = e.text[:0]
}

func (e *emulator) print(cluster []byte, width int) {
	if width == 0 {
		e.combine(cluster)
		return
	}
	if e.wrapNext {
		e.wrapNext = false
		e.sendf("\r\n")
	}
	if e.insert {
		e.sendf("\x1b[%d@", width)
	}
	last := e.vt.Width() - 1
	before := e.vt.CursorPosition().X
	e.send(cluster)
	if width == 1 || e.noWrap || e.vt.CursorPosition().X != last {
		return
	}
	if before == last { // it did not fit, and vt dropped it; now it wraps
		e.send(cluster)
	}
	e.wrapNext = before+width == last+1
}

// combine adds marks that arrived on their own to the character before the cursor.
func (e *emulator) combine(marks []byte) {
	at := e.vt.CursorPosition()
	for x := at.X - 1; x >= max(0, at.X-2); x-- {
		if cell := e.vt.CellAt(x, at.Y); cell != nil && cell.Width > 0 {
			if len(cell.Content)+len(marks) <= maxCluster {
				combined := *cell
				combined.Content += string(marks)
				e.vt.SetCell(x, at.Y, &combined)
			}
			return
		}
	}
}

// row copies a row of the screen into line.
func (e *emulator) row(y int, line uv.Line) uv.Line {
	for x := range e.vt.Width() {
		line = append(line, *e.vt.CellAt(x, y))
	}
	return line
}

// render draws the rows of the screen.
func (e *emulator) render(withCursor bool) []string {
	rows := make([]string, e.vt.Height())
	at := e.vt.CursorPosition()
	var line uv.Line
	for y := range rows {
		cursor := -1
		if y == at.Y && withCursor && !e.cursorHidden {
			cursor = at.X
		}
		line = e.row(y, line[:0])
		rows[y] = renderRow(line, cursor)
	}
	return rows
}

// resize keeps the cursor's row on the screen. vt would cut it off with the bottom rows.
func (e *emulator) resize(size cluster.TerminalSize) {
	at := e.vt.CursorPosition()
	if excess := at.Y + 1 - size.Height; excess > 0 {
		e.sendf("\x1b[r\x1b[%dS", excess)
		e.moveTo(uv.Pos(at.X, at.Y-excess))
	}
	e.wrapNext = false
	e.vt.Resize(size.Width, size.Height)
}

// alternate switches to the alternate screen or back.
func (e *emulator) alternate(on bool) {
	switch {
	case on && e.main == nil:
		for y := range e.vt.Height() {
			e.main = append(e.main, e.row(y, make(uv.Line, 0, e.vt.Width())))
		}
		e.mainCursor = e.vt.CursorPosition()
		e.sendf("\x1b[2J")
	case !on && e.main != nil:
		e.sendf("\x1b[m\x1b[r\x1b[2J")
		excess := max(0, e.mainCursor.Y+1-e.vt.Height()) // the screen has shrunk meanwhile
		for y, line := range e.main {
			if y < excess {
				e.history.add(renderRow(line, -1))
				continue
			}
			for x := range line {
				if line[x].Width > 0 && line[x] != uv.EmptyCell {
					e.vt.SetCell(x, y-excess, &line[x])
				}
			}
		}
		e.main = nil
		e.moveTo(uv.Pos(e.mainCursor.X, e.mainCursor.Y-excess))
	}
}
