package cmdline_test

import (
	"errors"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/internal/cmdline"
)

var (
	posix   = cmdline.Dialect{Home: "/home/ann"}
	windows = cmdline.Dialect{Home: `C:\Users\ann`, Windows: true}
)

// read reads one command, and returns the lines that it left.
func read(d cmdline.Dialect, text string) (cmdline.Command, []string, error) {
	lines := strings.Split(text, "\n")
	command, err := d.Read(func(bool) (line string, _ error) {
		if len(lines) == 0 {
			return "", io.EOF
		}
		line, lines = lines[0], lines[1:]
		return line, nil
	})
	return command, lines, err
}

func TestReadTakesOneCommand(t *testing.T) {
	for _, test := range []struct {
		dialect cmdline.Dialect
		text    string
		words   []string
		input   string
	}{
		{posix, ``, nil, ""},
		{posix, ` # it's a comment`, nil, ""},
		{posix, `a 'b c'"d" e\ f '' a#b; # "comment`, []string{"a", "b cd", "e f", "", "a#b"}, ""},
		{posix, `"\n\"\$" \t '\t' $'a\tb\303\251\q'`, []string{`\n"$`, "t", `\t`, "a\tbé\\q"}, ""},
		{posix, "$A \"${B:-c} $(d e)\" `f` * {g,h} {{.id}}", []string{"$A", "${B:-c} $(d e)", "`f`", "*", "{g,h}", "{{.id}}"}, ""},
		{posix, `if A=b time`, []string{"if", "A=b", "time"}, ""},
		{posix, `~ ~/a --file=~/'b c' '~/a' \~ ~bob a~`, []string{"/home/ann", "/home/ann/a", "--file=/home/ann/b c", "~/a", "~", "~bob", "a~"}, ""},
		{posix, "a \\\n b\\\nc 'd\n\ne'", []string{"a", "bc", "d\n\ne"}, ""},
		{posix, "a <<END b # c\n$D 'e\n\n  END\nEND", []string{"a", "b"}, "$D 'e\n\n  END\n"},
		{posix, "a <<-'END'\n\t$(b\n\tEND", []string{"a"}, "$(b\n"},
		{posix, "a <<END\nEND", []string{"a"}, ""},
		{windows, `C:\tmp\new "D:\a b\c" \\host\d e\ f ~\g`, []string{`C:\tmp\new`, `D:\a b\c`, `\\host\d`, "e f", `C:\Users\ann\g`}, ""},
	} {
		command, left, err := read(test.dialect, test.text+"\nnext")
		if err != nil || !slices.Equal(command.Words, test.words) || command.Input != test.input || !slices.Equal(left, []string{"next"}) {
			t.Errorf("%q: %#v, %v; left %q", test.text, command, err, left)
		}
	}
}

func TestShellSyntaxIsRefused(t *testing.T) {
	for text, want := range map[string]string{
		"a | b": "pipes", "a > b": "pipes", "a 2>&1": "pipes", "a <b": "pipes", "a <<<b": "pipes",
		"a; b": "one command", "a && b": "one command", "a &": "one command", "() b": "one command",
		"a (b)": "single quotes", "a 'b": "incomplete", `a \`: "incomplete", "a <<END\nb": "incomplete",
		strings.Repeat("a", cmdline.MaxCommand+1): "longer",
	} {
		if _, _, err := read(posix, text); !errors.Is(err, cmdline.ErrSyntax) || !strings.Contains(err.Error(), want) {
			t.Errorf("%.20q: %v, want %q", text, err, want)
		}
	}
	for _, text := range []string{"a #b", "a <<END\nEND", "a\nb"} {
		if words, err := cmdline.Split(text); err == nil {
			t.Errorf("the field %q was split into %q", text, words)
		}
	}
}

func TestLastWord(t *testing.T) {
	for _, test := range []struct {
		text  string
		words []string
		start int
	}{
		{"", []string{""}, 0},
		{"~/a ", []string{"/home/ann/a", ""}, 4},
		{`é ~/b\ c`, []string{"é", "~/b c"}, 3},
		{`a "b c`, []string{"a", "b c"}, 2},
		{"a # b", nil, 0},
	} {
		if words, start := posix.Last(test.text); !slices.Equal(words, test.words) || start != test.start {
			t.Errorf("%q: %q at %d", test.text, words, start)
		}
	}
}

// FuzzRead checks that no text panics, and that escaped words are read back.
func FuzzRead(f *testing.F) {
	f.Add("a \"b' $(c) #d\\e;`<é>&|*")
	f.Fuzz(func(t *testing.T, text string) {
		read(posix, text)
		posix.Last(text)
		cmdline.Split(text)
		if text == "" || strings.ContainsFunc(text, func(r rune) bool { return r < ' ' || r == '\ufffd' }) {
			return
		}
		if words, err := cmdline.Split(posix.Escape(text)); len(text) < 1000 && !slices.Equal(words, []string{text}) {
			t.Errorf("%q is read back as %q, %v", text, words, err)
		}
	})
}

func TestEscapeAfterAWindowsSeparator(t *testing.T) {
	d := cmdline.Dialect{Windows: true}
	for _, path := range []string{`C:\$Recycle.Bin`, `files\(old)\#1`, `\\$host\a`} {
		if words, _ := d.Last(d.Escape(path)); len(words) != 1 || words[0] != path {
			t.Errorf("%s is written as %s, and read as %q", path, d.Escape(path), words)
		}
	}
}

func TestDoubleQuoteInCQuotes(t *testing.T) {
	if words, err := cmdline.Split(`$'a\"b\\"'`); err != nil || len(words) != 1 || words[0] != `a"b\"` {
		t.Errorf("got %q, %v", words, err)
	}
}
