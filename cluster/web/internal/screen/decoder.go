package screen

import (
	"unicode"
	"unicode/utf8"

	"github.com/charmbracelet/x/ansi"
	"github.com/charmbracelet/x/ansi/parser"
)

// maxString is how many bytes of an OSC, DCS or other control string are kept.
const maxString = 16

// A decoder splits output into characters and escape sequences, in constant memory.
//
// It decodes UTF-8 itself and gives the parser only ASCII. The parser would take stray bytes for
// C1 controls, and would swallow the newline or escape that follows a truncated character.
type decoder struct {
	parser  *ansi.Parser
	print   func(rune)
	partial []byte // the beginning of a character that the next write completes
}

func newDecoder(handler ansi.Handler) *decoder {
	d := &decoder{parser: new(ansi.Parser), print: handler.Print}
	d.parser.SetParamsSize(parser.MaxParamsSize)
	d.parser.SetDataSize(maxString)
	d.parser.SetHandler(handler)
	return d
}

func (d *decoder) write(data []byte) {
	if len(d.partial) > 0 {
		data, d.partial = append(d.partial, data...), nil
	}
	for len(data) > 0 {
		if data[0] < utf8.RuneSelf {
			d.parser.Advance(data[0])
			data = data[1:]
			continue
		}
		if !utf8.FullRune(data) {
			d.partial = append(d.partial, data...)
			return
		}
		r, size := utf8.DecodeRune(data)
		data = data[size:]
		if d.inString() {
			continue
		}
		d.parser.Reset()
		// Bidirectional controls would show text in another order than it is copied in.
		if !unicode.IsControl(r) && !unicode.Is(unicode.Bidi_Control, r) {
			d.print(r)
		}
	}
}

func (d *decoder) inString() bool {
	switch d.parser.State() {
	case parser.OscStringState, parser.DcsStringState, parser.SosStringState, parser.PmStringState, parser.ApcStringState:
		return true
	}
	return false
}

// maxCluster bounds a character with its combining marks, in bytes. The longest emoji has 35.
const maxCluster = 36

// nextCluster splits off the first grapheme cluster, and drops its marks beyond maxCluster.
func nextCluster(text []byte) (cluster []byte, width int, rest []byte) {
	if text[0] < utf8.RuneSelf && (len(text) == 1 || text[1] < utf8.RuneSelf) {
		return text[:1], 1, text[1:]
	}
	cluster, width = ansi.FirstGraphemeCluster(text, ansi.GraphemeWidth)
	rest = text[len(cluster):]
	if len(cluster) > maxCluster {
		end := maxCluster
		for !utf8.RuneStart(cluster[end]) {
			end--
		}
		cluster = cluster[:end]
	}
	return cluster, width, rest
}
