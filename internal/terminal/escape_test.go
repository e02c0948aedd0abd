package terminal

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/internal/yamlfile"
)

type note struct {
	Text   string            `json:"text"`
	Labels map[string]string `json:"labels"`
}

var noteColumns = Columns[note]("text, labels", nil)

// forms returns a note in every form of output.
func forms(t *testing.T, n note) map[string]string {
	t.Helper()
	all := map[string]string{}
	for name, o := range map[string]Output{
		"table": {Format: "table"}, "json": {Format: "json"}, "yaml": {Format: "yaml"},
		"template": {Template: `{{.text}} {{.labels}} {{printf "%s" .text}}`},
		"branches": {Template: `{{define "t"}}{{.}}{{end}}{{range $k, $v := .labels}}{{if $k}}{{$k}}{{end}}{{template "t" $v}}{{end}}{{with 0}}{{else}}{{.text}}{{end}}`},
		"function": {Template: "{{json .}}"},
	} {
		var list, show, stream strings.Builder
		if err := errors.Join(List(&list, o, []note{n}, noteColumns), Show(&show, o, n, noteColumns), NewStream(&stream, o, noteColumns).Write(n)); err != nil {
			t.Fatal(err)
		}
		all["list "+name], all["show "+name], all["stream "+name] = list.String(), show.String(), stream.String()
	}
	for name, args := range map[string][]string{"error": {"x"}, "completion": {completeWithHelp, ""}} {
		var out strings.Builder
		app := &cli.App{Name: "tool", ArgsUsage: "NAME", BashComplete: Words(n.Text), Action: func(*cli.Context) error { return errors.New(n.Text) }}
		Run(t.Context(), app, args, Streams{Out: &out, Err: &out}, func(error) int { return 1 })
		all[name] = out.String()
	}
	return all
}

func TestControlCharactersAreEscaped(t *testing.T) {
	for _, r := range "\x00\a\b\r\x1b\x7f\u0085\u009b\u009d\u061c\u200e\u200f\u2028\u2029\u202a\u202e\u2066\u2069" {
		text := "left" + string(r) + `right 👩‍💻 שלום \` + string(r)
		n := note{Text: text, Labels: map[string]string{text: "two\nlines " + text}}
		all := forms(t, n)
		for form, out := range all {
			if strings.ContainsRune(out, r) || !strings.Contains(out, "right 👩‍💻 שלום") || r != '\r' && !strings.Contains(out, `left\`) {
				t.Errorf("%U in %s: %q", r, form, out)
			}
		}
		for _, form := range []string{"show json", "stream json", "show function", "show yaml"} {
			var back note
			var err error
			if form != "show yaml" {
				err = json.Unmarshal([]byte(all[form]), &back)
			} else if documents, problem := yamlfile.Parse(all[form]); problem != nil {
				err = problem
			} else {
				_, err = documents[0].Decode(&back)
			}
			if diff := cmp.Diff(n, back); diff != "" || err != nil {
				t.Errorf("%U in %s (-written +read): %s%v", r, form, diff, err)
			}
		}
	}
	if got := Printable("a\x9bb"); got != "a\ufffdb" {
		t.Errorf("an 8-bit CSI becomes %q", got)
	}
}

func TestTemplatesKeepTheirOwnText(t *testing.T) {
	var out strings.Builder
	o := Output{Template: "\x1b[1m" + `{{$t := .text}}{{$t}}{{"\033[0m"}} {{.labels}}`}
	if err := Show(&out, o, note{Text: "a\tb\r\nc"}, noteColumns); err != nil || out.String() != "\x1b[1ma\tb\r\nc\x1b[0m <no value>\n" {
		t.Errorf("%q, %v", out.String(), err)
	}
}

func TestListInYAMLIsOneDocument(t *testing.T) {
	notes := []note{{Text: "ends\n\n"}, {Text: "next: \"\"\n", Labels: map[string]string{"🦊": "kept\n\n"}}, {}}
	var whole, listed strings.Builder
	o := Output{Format: "yaml"}
	if err := errors.Join(o.encode(&whole, pageOf(notes...)), List(&listed, o, notes, noteColumns)); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(whole.String(), listed.String()); diff != "" {
		t.Errorf("(-at once +by item): %s", diff)
	}
}

// watched calls its function while it is encoded.
type watched struct{ see func() }

func (w watched) MarshalJSON() ([]byte, error) {
	w.see()
	return fmt.Appendf(nil, `{"text": %q}`, strings.Repeat("a", 100)), nil
}

type counter struct{ bytes int }

func (c *counter) Write(p []byte) (int, error) { c.bytes += len(p); return len(p), nil }

// A list in YAML needs the memory of one item, because each is written when it is encoded.
func TestListInYAMLIsStreamed(t *testing.T) {
	var out counter
	var beforeLast int
	items := slices.Repeat([]watched{{func() { beforeLast = out.bytes }}}, 500)
	if err := List(&out, Output{Format: "yaml"}, items, nil); err != nil || out.bytes-beforeLast > 8<<10 {
		t.Errorf("%d of %d bytes were held back: %v", out.bytes-beforeLast, out.bytes, err)
	}
}
