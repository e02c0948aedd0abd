package lineedit

import (
	"io"
	"strings"
	"unicode/utf8"

	"github.com/ciaocloud/ciao/internal/terminal"
)

// Keys, as terminals send them.
const (
	keyInterrupt = "\x03"
	keyEnd       = "\x05"
	keyAbort     = "\x07" // Ctrl-G
	keyTab       = "\t"
	keyEnter     = "\r"
	keySearch    = "\x12"
	keySuspend   = "\x1a"
	keyEscape    = "\x1b"
	keyBackspace = "\x7f"
	pasteStart   = "\x1b[200~"
	pasteEnd     = "\x1b[201~"
)

// sequences maps the escape sequences of common terminals to the keys that x/term knows.
var sequences = map[string]string{
	"[A": "\x10", "OA": "\x10", "[B": "\x0e", "OB": "\x0e", // up, down
	"[C": "\x06", "OC": "\x06", "[D": "\x02", "OD": "\x02", // right, left
	"[H": "\x01", "OH": "\x01", "[1~": "\x01", "[7~": "\x01", // home
	"[F": keyEnd, "OF": keyEnd, "[4~": keyEnd, "[8~": keyEnd,
	"[1;3C": "\x1b[1;3C", "[1;5C": "\x1b[1;3C", "f": "\x1b[1;3C", // word right
	"[1;3D": "\x1b[1;3D", "[1;5D": "\x1b[1;3D", "b": "\x1b[1;3D", // word left
	"[3~":        "\x1b[3~", // delete
	keyBackspace: "\x17",    // delete word
	"[200~":      pasteStart,
}

// maxSequence bounds an escape sequence, in bytes.
const maxSequence = 32

// A key is a character to insert, or a control key.
type key struct {
	text    string
	literal bool
}

// keyboard decodes keys. It reads single bytes, so that what is typed after Enter stays in the
// terminal for the command. A bracketed paste is read whole, so that no command gets its lines.
type keyboard struct {
	in      io.Reader
	pasted  string // the rest of a paste
	afterCR bool
}

func (k *keyboard) next() (key, error) {
	for k.pasted == "" {
		text, err := k.readRune()
		if err == nil && text == keyEscape {
			text, err = k.readSequence()
		}
		afterCR := k.afterCR
		k.afterCR = text == "\r"
		switch r, _ := utf8.DecodeRuneInString(text); {
		case err != nil:
			return key{}, err
		case text == pasteStart:
			if err := k.readPaste(); err != nil {
				return key{}, err
			}
		case text == "\n" && afterCR: // CR LF is one Enter
		case r < ' ' || text == keyBackspace:
			return key{text: strings.Replace(text, "\n", keyEnter, 1)}, nil
		case printable(r):
			return key{text, true}, nil
		}
	}
	_, size := utf8.DecodeRuneInString(k.pasted)
	text := k.pasted[:size]
	if k.pasted = k.pasted[size:]; text == "\n" {
		return key{text: keyEnter}, nil
	}
	return key{text, true}, nil
}

// printable is true of tabs and newlines, too.
func printable(r rune) bool { return r != utf8.RuneError && r != '\ufeff' && !terminal.IsControl(r) }

func (k *keyboard) readByte() (byte, error) {
	var b [1]byte
	_, err := io.ReadFull(k.in, b[:])
	return b[0], err
}

// readRune returns a character, or bytes that are not UTF-8.
func (k *keyboard) readRune() (string, error) {
	var data []byte
	for !utf8.FullRune(data) {
		b, err := k.readByte()
		if err != nil {
			return "", err
		}
		if b < utf8.RuneSelf {
			data = nil // an incomplete character must not take the next key with it
		}
		data = append(data, b)
	}
	return string(data), nil
}

// readSequence reads what follows an ESC. It returns "" for an unknown sequence.
func (k *keyboard) readSequence() (string, error) {
	for sequence := ""; len(sequence) < maxSequence; {
		text, err := k.readRune()
		switch {
		case err != nil:
			return "", err
		case text == keyEscape:
			sequence = ""
		case text < " ": // the Escape key alone, and then Enter or Ctrl-C
			return text, nil
		case sequence == "" && (text == "[" || text == "O"), sequence != "" && text < "@":
			sequence += text
		default:
			return sequences[sequence+text], nil
		}
	}
	return "", nil
}

var newlines = strings.NewReplacer("\r\n", "\n", "\r", "\n")

func (k *keyboard) readPaste() error {
	var text strings.Builder
	for !strings.HasSuffix(text.String(), pasteEnd) {
		b, err := k.readByte()
		if err != nil {
			return err
		}
		if string(rune(b)) == keyInterrupt { // the end marker may have been lost
			return ErrInterrupted
		}
		text.WriteByte(b)
	}
	k.pasted = strings.Map(func(r rune) rune {
		if !printable(r) {
			return -1
		}
		return r
	}, newlines.Replace(strings.TrimSuffix(text.String(), pasteEnd)))
	return nil
}
