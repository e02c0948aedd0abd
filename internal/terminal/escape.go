package terminal

import (
	"fmt"
	"io"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// Printable makes text from elsewhere safe for one line of a terminal. Tabs and line ends become
// spaces; other control characters, and those that reorder text, are written as \uXXXX.
func Printable(text string) string { return Escape(toSpaces.Replace(text)) }

var toSpaces = strings.NewReplacer("\t", " ", "\n", " ", "\r", " ")

// Escape writes the characters that a terminal would act on as \uXXXX, except tabs and line ends
// (LF and CR LF). JSON keeps its value, because these can only be inside its strings.
func Escape(text string) string {
	// Invalid UTF-8 comes as RuneError: an 8-bit terminal takes the byte 0x9b for CSI.
	if !strings.ContainsFunc(text, func(r rune) bool { return r == utf8.RuneError || IsControl(r) }) {
		return text
	}
	var escaped strings.Builder
	for i, r := range text {
		if IsControl(r) && !strings.HasPrefix(text[i:], "\r\n") {
			fmt.Fprintf(&escaped, `\u%04x`, r)
		} else {
			escaped.WriteRune(r)
		}
	}
	return escaped.String()
}

// IsControl reports whether a character controls a terminal or reorders text. Tab and LF do not.
func IsControl(r rune) bool {
	if r <= unicode.MaxLatin1 {
		return unicode.IsControl(r) && r != '\t' && r != '\n'
	}
	return unicode.In(r, unicode.Bidi_Control, unicode.Zl, unicode.Zp)
}

// sequence matches the escape sequences for colours, the cursor, the screen and the title.
var sequence = lazyregexp.New(`\x1b(\[[0-?]*[ -/]*[@-~]|\][^\a\x1b]*(\a|\x1b\\)|[c78M])`)

// Plain returns a writer of a program's output that cannot control the terminal. It drops the usual
// escape sequences, and escapes what remains, such as a sequence that spans two writes.
func Plain(w io.Writer) io.Writer { return plain{w} }

type plain struct{ to io.Writer }

var toLineFeeds = strings.NewReplacer("\r\n", "\n", "\r", "\n")

func (p plain) Write(data []byte) (int, error) {
	_, err := io.WriteString(p.to, Escape(toLineFeeds.Replace(sequence.ReplaceAllString(string(data), ""))))
	return len(data), err
}
