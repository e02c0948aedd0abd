package screen

import (
	"html"
	"image/color"
	"strconv"
	"strings"
	"unicode/utf8"

	uv "github.com/charmbracelet/ultraviolet"
	"github.com/charmbracelet/x/ansi"
)

// attributes are the classes of templates/web/terminal.css. Blinking text does not blink.
var attributes = []struct {
	bit   uint8
	class string
}{
	{uv.AttrBold, " bo"},
	{uv.AttrFaint, " fa"},
	{uv.AttrItalic, " it"},
	{uv.AttrStrikethrough, " st"},
	{uv.AttrConceal, " co"},
}

// classes returns the CSS classes of a style, each after a space.
func classes(style uv.Style) string {
	if style == (uv.Style{}) {
		return ""
	}
	fg, bg := palette(style.Fg), palette(style.Bg)
	var out string
	if style.Attrs&uv.AttrReverse != 0 {
		fg, bg, out = bg, fg, " re"
	}
	if fg != "" {
		out += " f" + fg
	}
	if bg != "" {
		out += " b" + bg
	}
	for _, a := range attributes {
		if style.Attrs&a.bit != 0 {
			out += a.class
		}
	}
	if style.Underline != uv.UnderlineNone {
		out += " un"
	}
	return out
}

// palette returns the number of the nearest of the 256 colours, or "" for the default colour.
func palette(c color.Color) string {
	switch c := c.(type) {
	case nil:
		return ""
	case ansi.BasicColor:
		return strconv.Itoa(int(c))
	}
	return strconv.Itoa(int(ansi.Convert256(c)))
}

// markup builds one line of HTML, with a span for each run of equal classes.
type markup struct {
	out  strings.Builder
	open string
}

func (m *markup) write(class, text string) {
	if class != m.open {
		m.closeSpan()
		if m.open = class; class != "" {
			m.out.WriteString(`<span class="` + class[1:] + `">`)
		}
	}
	if len(text) == 1 && text[0] > '>' { // most cells
		m.out.WriteByte(text[0])
		return
	}
	m.out.WriteString(html.EscapeString(text))
}

func (m *markup) closeSpan() {
	if m.open != "" {
		m.out.WriteString("</span>")
		m.open = ""
	}
}

func (m *markup) finish() string {
	m.closeSpan()
	return m.out.String()
}

// renderRow draws a row of cells without its trailing blanks. cursor is a column, or -1.
func renderRow(row uv.Line, cursor int) string {
	end := len(row)
	for end > cursor+1 && row[end-1].Content == " " && row[end-1].Style == (uv.Style{}) {
		end--
	}
	var m markup
	var style uv.Style
	var styled string
	for x := 0; x < end; {
		cell := &row[x]
		text, width := cell.Content, cell.Width
		if width < 1 || x+width > len(row) { // half of a wide character
			text, width = " ", 1
		}
		if cell.Style != style {
			style, styled = cell.Style, classes(cell.Style)
		}
		class := styled
		if x <= cursor && cursor < x+width {
			class += " cursor"
		}
		if needsBox(text, width) {
			m.closeSpan()
			class += " w" + strconv.Itoa(min(width, 2))
		}
		m.write(class, text)
		x += width
	}
	return m.finish()
}

// needsBox reports whether a character may come from a fallback font, whose glyphs would shift the
// columns after it. Monospace fonts have Latin, Greek, Cyrillic, box drawing and U+FFFD.
func needsBox(text string, width int) bool {
	r, _ := utf8.DecodeRuneInString(text)
	return width > 1 || r >= 0x0530 && (r < 0x2500 || r > 0x259f) && r != utf8.RuneError
}
