// Package textfile reads the text of files that people wrote, in whatever encoding their editor
// saved them.
//
// UTF-8, UTF-16 and UTF-32 are read with or without their byte-order mark, and every line ends with
// a line feed alone afterwards. Other encodings cannot be told from each other, so they are refused
// with the line and what to do; no character is ever replaced by another one.
package textfile

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// An Error says where a file stops being text that can be read.
type Error struct {
	Line, Column int // from 1
	Problem      string
}

func (e *Error) Error() string {
	return fmt.Sprintf("line %d, column %d: %s", e.Line, e.Column, e.Problem)
}

const mark = "\ufeff"

var innerMarks = lazyregexp.New("\n" + mark + "+")

// Decode returns the text of a file. The error is an *Error.
func Decode(data []byte) (string, error) {
	text, err := wide(data)
	if err != nil {
		return "", err
	}
	if text == "" {
		text = string(data)
	}
	if at := invalid(text); at >= 0 {
		return "", errorAt(text, at, foreign(text[at:]))
	}
	text = strings.TrimLeft(text, mark)
	if at := strings.IndexByte(text, 0); at >= 0 {
		return "", errorAt(text, at, "a zero byte: this is not a text file")
	}
	if strings.Contains(text, "\r") {
		text = strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(text)
	}
	if strings.Contains(text, mark) { // concatenated files keep their marks
		text = innerMarks.ReplaceAllLiteralString(text, "\n")
	}
	return text, nil
}

// wide decodes UTF-16 and UTF-32, and is empty for everything else. Without a mark it goes by the
// zero bytes, which no text in UTF-8 has, and takes the reading with the most ASCII: the wrong byte
// order makes other letters.
func wide(data []byte) (text string, err error) {
	marked, zeros := false, bytes.IndexByte(data, 0) >= 0
	for _, e := range []struct {
		mark   string
		decode func([]byte) (string, bool)
	}{
		{"\xff\xfe\x00\x00", utf32(binary.LittleEndian)}, {"\x00\x00\xfe\xff", utf32(binary.BigEndian)},
		{"\xff\xfe", utf16Text(binary.LittleEndian)}, {"\xfe\xff", utf16Text(binary.BigEndian)},
	} {
		named := bytes.HasPrefix(data, []byte(e.mark))
		if !named && !zeros {
			continue
		}
		marked = marked || named
		candidate, valid := e.decode(data)
		if named && valid {
			return candidate, nil
		}
		if valid && !strings.ContainsFunc(candidate, control) && ascii(candidate) > ascii(text) {
			text = candidate
		}
	}
	if marked && text == "" {
		return "", &Error{Line: 1, Column: 1, Problem: "the file is marked as UTF-16 and is damaged: save it as UTF-8"}
	}
	return text, nil
}

func control(r rune) bool { return r < ' ' && !strings.ContainsRune("\t\n\r", r) }

func utf16Text(order binary.ByteOrder) func([]byte) (string, bool) {
	return func(data []byte) (string, bool) {
		if len(data)%2 != 0 {
			return "", false
		}
		units := make([]uint16, len(data)/2)
		for i := range units {
			units[i] = order.Uint16(data[2*i:])
		}
		runes := utf16.Decode(units)
		return string(runes), plausible(runes)
	}
}

func utf32(order binary.ByteOrder) func([]byte) (string, bool) {
	return func(data []byte) (string, bool) {
		if len(data)%4 != 0 {
			return "", false
		}
		runes := make([]rune, len(data)/4)
		for i := range runes {
			if runes[i] = rune(order.Uint32(data[4*i:])); !utf8.ValidRune(runes[i]) {
				return "", false
			}
		}
		return string(runes), plausible(runes)
	}
}

// plausible says whether all of it is text: a pair that is broken became U+FFFD.
func plausible(runes []rune) bool {
	for _, r := range runes {
		if r == 0 || r == utf8.RuneError {
			return false
		}
	}
	return true
}

func ascii(text string) (count int) {
	for i := range len(text) {
		if text[i] < utf8.RuneSelf {
			count++
		}
	}
	return count
}

// invalid is where the first byte is that is not UTF-8, or -1.
func invalid(text string) int {
	for at, r := range text {
		if r == utf8.RuneError && !strings.HasPrefix(text[at:], string(utf8.RuneError)) {
			return at
		}
	}
	return -1
}

// foreign names the encoding that a byte outside of UTF-8 most likely comes from.
func foreign(rest string) string {
	likely := "ISO 8859-1"
	for at := 0; at < len(rest); {
		r, size := utf8.DecodeRuneInString(rest[at:])
		switch {
		case rest[at] == 0:
			return fmt.Sprintf("the byte 0x%02X: this is not a text file", rest[0])
		case r == utf8.RuneError && size == 1 && rest[at] < 0xA0: // ISO 8859-1 has no letters there
			likely = "Windows-1252"
		}
		at += size
	}
	return fmt.Sprintf("the byte 0x%02X is not UTF-8; the file looks like %s: save it as UTF-8", rest[0], likely)
}

func errorAt(text string, at int, problem string) error {
	before := text[:at]
	line := before[strings.LastIndexByte(before, '\n')+1:]
	return &Error{Line: 1 + strings.Count(before, "\n"), Column: 1 + utf8.RuneCountInString(line), Problem: problem}
}
