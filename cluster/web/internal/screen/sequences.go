package screen

import (
	"fmt"
	"strconv"
	"strings"

	uv "github.com/charmbracelet/ultraviolet"
	"github.com/charmbracelet/x/ansi"
)

// This file lists the control functions that a terminal has. All others are ignored: among them
// titles, hyperlinks, the clipboard, images and mouse reports.

func (e *emulator) control(b byte) {
	e.flush()
	switch b {
	case ansi.BS, ansi.HT, ansi.LF, ansi.VT, ansi.FF, ansi.CR:
		e.wrapNext = false
		e.send([]byte{b})
	case ansi.SO:
		e.shift = 1
		e.selectCharset()
	case ansi.SI:
		e.shift = 0
		e.selectCharset()
	}
}

// selectCharset makes the set in use vt's G0, because vt ignores SO and SI.
func (e *emulator) selectCharset() {
	if e.graphics[e.shift] {
		e.sendf("\x1b(0")
	} else {
		e.sendf("\x1b(B")
	}
}

func (e *emulator) escape(cmd ansi.Cmd) {
	e.flush()
	if set := strings.IndexByte("()", cmd.Intermediate()); set >= 0 {
		e.graphics[set] = cmd.Final() == '0'
		e.selectCharset()
		return
	}
	e.wrapNext = false
	switch cmd {
	case '7', 'D', 'H', 'M': // DECSC, IND, HTS, RI
		e.sendf("\x1b%c", cmd.Final())
	case '8': // DECRC
		e.restoreCursor()
	case 'E': // NEL
		e.sendf("\r\n")
	case 'c': // RIS
		e.modes, e.main = modes{}, nil
		e.sendf("\x1bc")
	}
}

// restoreCursor keeps the cursor on a screen that has shrunk. vt panics on a tab stop outside it.
func (e *emulator) restoreCursor() {
	e.sendf("\x1b8")
	if at := e.vt.CursorPosition(); !at.In(e.vt.Bounds()) {
		e.moveTo(at)
	}
}

// param returns a parameter within bounds; one that is missing is least. vt loops as often as a
// parameter says.
func param(params ansi.Params, i, least, most int) int {
	n, _, _ := params.Param(i, least)
	return min(max(n, least), most)
}

func (e *emulator) csi(cmd ansi.Cmd, params ansi.Params) {
	e.flush()
	if cmd == 'm' {
		e.send(sgr(params))
		return
	}
	e.wrapNext = false
	width, height := e.vt.Width(), e.vt.Height()
	first := param(params, 0, 0, 1<<16)
	switch int(cmd) {
	case '@', 'C', 'D', 'G', 'I', 'P', 'X', 'Z', '`', 'a', 'b': // a number of columns
		e.sendf("\x1b[%d%c", param(params, 0, 1, width), cmd.Final())
	case 'A', 'B', 'E', 'F', 'L', 'M', 'S', 'T', 'd', 'e': // a number of rows
		e.sendf("\x1b[%d%c", param(params, 0, 1, height), cmd.Final())
	case 'H', 'f': // CUP, HVP
		e.sendf("\x1b[%d;%dH", param(params, 0, 1, height), param(params, 1, 1, width))
	case 'r': // DECSTBM
		e.sendf("\x1b[%d;%dr", param(params, 0, 1, height), param(params, 1, 0, height))
	case 'K', 'g': // EL, TBC
		e.sendf("\x1b[%d%c", first, cmd.Final())
	case 'J':
		e.eraseDisplay(first)
	case 's':
		e.sendf("\x1b7")
	case 'u':
		e.restoreCursor()
	case 'h', 'l': // SM, RM
		if first == 4 {
			e.insert = cmd == 'h'
		}
	case ansi.Command('?', 0, 'h'), ansi.Command('?', 0, 'l'):
		for i := range params {
			e.setMode(param(params, i, 0, 1<<16), cmd.Final())
		}
	case ansi.Command(0, '!', 'p'): // DECSTR
		at := e.vt.CursorPosition()
		e.modes = modes{bracketedPaste: e.bracketedPaste}
		e.sendf("\x1b[m\x1b(B\x1b[?6l\x1b[?7h\x1b[r")
		e.moveTo(at)
	default:
		e.query(int(cmd), first)
	}
}

// sgr encodes the parameters of SGR again, clamped.
func sgr(params ansi.Params) []byte {
	out := append(make([]byte, 0, 32), "\x1b["...)
	for i, p := range params {
		if p.Param(-1) != -1 {
			out = strconv.AppendInt(out, int64(param(params, i, 0, 255)), 10)
		}
		switch {
		case i == len(params)-1:
		case p.HasMore():
			out = append(out, ':')
		default:
			out = append(out, ';')
		}
	}
	return append(out, 'm')
}

// eraseDisplay is ED. vt's 1 also erases the rest of the cursor's row, and its 3 the screen.
func (e *emulator) eraseDisplay(part int) {
	switch at := e.vt.CursorPosition(); part {
	case 0, 2:
		e.sendf("\x1b[%dJ", part)
	case 1:
		if at.Y > 0 {
			e.moveTo(uv.Pos(0, at.Y-1))
			e.sendf("\x1b[1J")
			e.moveTo(at)
		}
		e.sendf("\x1b[1K")
	case 3:
		e.history.clear()
	}
}

// setMode sets ('h') or resets ('l') a DEC mode. vt would remember every number that it is given.
func (e *emulator) setMode(mode int, final byte) {
	on := final == 'h'
	switch mode {
	case 1:
		e.applicationKeys = on
	case 6:
		e.sendf("\x1b[?6%c\x1b[H", final)
	case 7:
		e.noWrap = !on
		e.sendf("\x1b[?7%c", final)
	case 25:
		e.cursorHidden = !on
	case 47, 1047, 1049:
		e.alternate(on)
	case 2004:
		e.bracketedPaste = on
	}
}

// query answers with fixed text and numbers only: a program must not be able to type.
func (e *emulator) query(cmd, first int) {
	switch {
	case cmd == 'c' && first == 0: // DA1: a VT220 with colours
		e.answers = append(e.answers, "\x1b[?62;22c"...)
	case cmd == ansi.Command('>', 0, 'c') && first == 0: // DA2
		e.answers = append(e.answers, "\x1b[>1;10;0c"...)
	case cmd == 'n' && first == 5: // DSR
		e.answers = append(e.answers, "\x1b[0n"...)
	case cmd == 'n' && first == 6: // CPR
		at := e.vt.CursorPosition()
		e.answers = fmt.Appendf(e.answers, "\x1b[%d;%dR", at.Y+1, at.X+1)
	case cmd == 't' && first == 18: // XTWINOPS: the size in characters
		e.answers = fmt.Appendf(e.answers, "\x1b[8;%d;%dt", e.vt.Height(), e.vt.Width())
	}
}

// osc tells the default colours of terminal.css, by which editors choose a dark theme.
func (e *emulator) osc(_ int, data []byte) {
	switch string(data) {
	case "10;?":
		e.answers = append(e.answers, "\x1b]10;rgb:d8d8/dede/e9e9\x1b\\"...)
	case "11;?":
		e.answers = append(e.answers, "\x1b]11;rgb:1010/1414/1c1c\x1b\\"...)
	}
}
