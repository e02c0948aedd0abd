package screen

import (
	"html"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/cluster"
)

var (
	small = cluster.TerminalSize{Width: 10, Height: 3}
	spans = regexp.MustCompile(`<span class="[a-z0-9 ]+">|</span>`)
)

func plain(line string) string { return html.UnescapeString(spans.ReplaceAllString(line, "")) }

// picture is the scrollback and the screen, with | between lines.
func picture(e *emulator) string {
	return strings.TrimRight(strings.Join(append(e.history.lines, e.render(false)...), "|"), "|")
}

func TestOutputIsDrawn(t *testing.T) {
	const wide = `<span class="w2">日</span>`
	for name, c := range map[string]struct{ output, want string }{
		"HTML":              {`<b a="&">`, "&lt;b a=&#34;&amp;&#34;&gt;"},
		"16 colours":        {"\x1b[31;102ma\x1b[mb", `<span class="f1 b10">a</span>b`},
		"256 colours":       {"\x1b[38;5;208;48:5:17ma", `<span class="f208 b17">a</span>`},
		"true colour":       {"\x1b[38;2;250;5;5ma\x1b[38:2::0:0:250mb", `<span class="f196">a</span><span class="f21">b</span>`},
		"attributes":        {"\x1b[1;4;7;31ma", `<span class="re b1 bo un">a</span>`},
		"scrolling":         {"1\r\n2\r\n3\r\n4\r\n5", "1|2|3|4|5"},
		"clear":             {"1\r\n2\r\n3\r\n4\x1b[H\x1b[2J\x1b[3Jx", "x"},
		"erase above":       {"abc\r\ndef\x1b[2G\x1b[1J", "|  f"},
		"alternate screen":  {"a\x1b[?1049h1\r\n2\r\n3\r\n4\x1b[?1049lb", "ab"},
		"insert mode":       {"ac\b\x1b[4hb\x1b[4lC", "abC"},
		"saved cursor":      {"a\x1b[s\r\nb\x1b[uc", "ac|b"},
		"zero means one":    {"ab\x1b[0Dc", "ac"},
		"line drawing":      {"\x1b)0q\x0eq\x0fq\x1b(0x", "q─q│"},
		"wide at the edge":  {"12345678日日", "12345678" + wide + "|" + wide},
		"wide over it":      {"123456789日", "123456789|" + wide},
		"wide after it":     {"1234567890日", "1234567890|" + wide},
		"half overwritten":  {"日\bx", " x"},
		"combining":         {"e\u0301x", "e\u0301x"},
		"endless combining": {"e" + strings.Repeat("\u0301", 500) + "x", "e" + strings.Repeat("\u0301", 17) + "x"},
		"invalid UTF-8":     {"\xe6\r\n\x9b2J", "\ufffd|\ufffd2J"},
		"bidi override":     {"a\u202eb", "ab"},
		"title and link":    {"\x1b]0;✓ title\a\x1b]8;;javascript:x\x1b\\a\x1b]8;;\x1b\\", "a"},
		"huge repeat":       {"a\x1b[2000000000b", "aaaaaaaaaa|a"},
		"huge tabs, erase":  {"a\x1b[2000000000I\x1b[2000000000Z\x1b[2000000000Xb", "b"},
	} {
		t.Run(name, func(t *testing.T) {
			whole, bytewise := newEmulator(small), newEmulator(small)
			whole.write([]byte(c.output))
			for _, b := range []byte(c.output) {
				bytewise.write([]byte{b})
			}
			if diff := cmp.Diff([]string{c.want, c.want}, []string{picture(whole), picture(bytewise)}); diff != "" {
				t.Errorf("written whole and byte by byte (-want +got):\n%s", diff)
			}
		})
	}
}

func TestCursor(t *testing.T) {
	e := newEmulator(small)
	e.write([]byte("a "))
	if got, want := e.render(true)[0], `a <span class="cursor"> </span>`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	e.write([]byte("\x1b[?25l"))
	if got := e.render(true)[0]; got != "a" {
		t.Errorf("with a hidden cursor: %s", got)
	}
}

func TestShrinkingKeepsThePrompt(t *testing.T) {
	for name, c := range map[string]struct{ before, after string }{
		"main screen":      {"", ""},
		"alternate screen": {"\x1b[?1049h", "\x1b[?1049l"},
		"saved cursor":     {"\x1b7\x1b[40G\x1b7\x1b[2G", "\x1b8\x1bH\x1b[2G"},
	} {
		e := newEmulator(cluster.TerminalSize{Width: 40, Height: 5})
		e.write([]byte("1\r\n2\r\n3\r\n4\r\n$" + c.before))
		e.resize(small)
		e.write([]byte(c.after + "x"))
		if got := picture(e); got != "1|2|3|4|$x" {
			t.Errorf("%s: got %s", name, got)
		}
	}
}

func TestQueriesAreAnswered(t *testing.T) {
	e := newEmulator(small)
	e.write([]byte("\x1b[999;999H\x1b[6n\x1b[c\x1b[?2048h\x1b[?1$p\x1b]0;rm -rf\a\x1b[21t\x1b]52;c;?\a"))
	if got, want := string(e.answers), "\x1b[3;10R\x1b[?62;22c"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestPanicResetsTheScreen(t *testing.T) {
	e := newEmulator(cluster.TerminalSize{Width: 80, Height: 3})
	e.guarded(func() { panic("a fault of vt") })
	e.write([]byte("next"))
	if got := picture(e); !strings.Contains(got, "was reset") || !strings.HasSuffix(got, "|next") {
		t.Errorf("got %s", got)
	}
}

func TestMemoryIsBounded(t *testing.T) {
	heap := func() int {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int(stats.HeapAlloc)
	}
	for name, c := range map[string]struct {
		begin string
		piece func(i string) string
	}{
		"lines":           {"", func(string) string { return strings.Repeat("x", 70) + "\r\n" }},
		"alternate lines": {"\x1b[?1049h", func(string) string { return strings.Repeat("x", 70) + "\r\n" }},
		"modes":           {"", func(i string) string { return "\x1b[?1" + i + "1;1" + i + "2;1" + i + "3;1" + i + "4h" }},
		"string":          {"\x1bP0q", func(string) string { return strings.Repeat("x", 200) }},
		"marks":           {"e", func(i string) string { return strings.Repeat("\u0301", 50) }},
	} {
		e := newEmulator(cluster.TerminalSize{Width: 80, Height: 24})
		e.write([]byte(c.begin))
		before := heap()
		for i := range 4000 {
			e.write([]byte(c.piece(strconv.Itoa(i))))
		}
		if grown := heap() - before; grown > 256<<10 || len(e.history.lines) > Scrollback {
			t.Errorf("%s: the heap grew by %d KiB, with %d lines of scrollback", name, grown>>10, len(e.history.lines))
		}
	}
}

// FuzzOutput gives output to a terminal, without the guard against panics, and to a log. A zero
// byte and the next one resize the terminal.
func FuzzOutput(f *testing.F) {
	f.Add("\x1b[1;38:2::1:2:3m<日本>\x1b[2;3r\x1b[?6h\x1b[99b\x1b7\x00\x01\x1b8\x1bH\x1b[4he\u0301\x1b[6n")
	f.Add("\x1b[?1049h\x1b]8;;x\a👨‍👩‍👧\x1b[9L\x1b[9P\x00\xff\x1b[?1049l\x1bM\x1b[!p\x1b[1J\xff\r\n\x1bc")
	f.Fuzz(func(t *testing.T, output string) {
		e := newEmulator(cluster.TerminalSize{Width: 24, Height: 6})
		for i, part := range strings.Split(output, "\x00") {
			if i > 0 && part != "" {
				e.resize(cluster.TerminalSize{Width: minWidth + int(part[0]%16), Height: minHeight + int(part[0]/32)})
				part = part[1:]
			}
			e.write([]byte(part))
		}
		if at := e.vt.CursorPosition(); !at.In(e.vt.Bounds()) {
			t.Errorf("the cursor is at %v, outside %v", at, e.vt.Bounds())
		}
		lines := append(e.render(true), e.history.lines...)
		lines = append(lines, readLog(t, "", output)...)
		for _, line := range append(lines, readLog(t, "1", output)...) {
			text := spans.ReplaceAllString(line, "")
			if strings.ContainsAny(text, "<>\"\x00\x1b\r\n") || !utf8.ValidString(text) || strings.Count(line, "<span") != strings.Count(line, "</span") {
				t.Errorf("unsafe line %q", line)
			}
		}
	})
}
