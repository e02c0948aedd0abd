package terminal

import (
	"strings"
	"testing"

	"github.com/urfave/cli/v2"
)

func TestTemplatesWithGoNamesAndLists(t *testing.T) {
	type item struct {
		ID     string            `json:"id"`
		Memory int               `json:"memory_mib"`
		Labels map[string]string `json:"labels,omitempty"`
	}
	items := []item{{"a", 1, map[string]string{"Tier": "upper", "tier": "lower"}}, {"b\x1b", 2, nil}}
	for template, want := range map[string]string{
		`{{.ID}} {{$.MemoryMiB}}`:                      "a 1\nb\\u001b 2\n",
		`{{with .Labels}}{{.Tier}}{{end}}`:             "upper\n\n",
		`{{if .Level}}{{.Level | printf "%s"}}{{end}}`: "lower\n\n",
		`[{{.Level}}]`:                                 "[lower]\n[]\n",
		`{{.memory_mib.Int64}}`:                        "1\n2\n",
		`{{range .}}{{.MemoryMiB}}\n{{end}}`:           "1\n2\n",
		`{{range $i := .}}{{$i.MemoryMiB}},{{end}}`:    "1,2,\n",
		`{{len .}} {{(index . 0).ID}}`:                 "2 a\n",
		`{{range $key, $_ := .}}{{$key}},{{end}}`:      "id,labels,memory_mib,\nid,labels,memory_mib,\n",
		`{{slice (tojson .) 0 10}}`:                    `[{"id":"a"` + "\n",
		`{{.Nothing}}`:                                 `no field "Nothing"; the fields are id labels memory_mib`,
		`{{table .}}`:                                  "for a table, omit -f",
	} {
		var out strings.Builder
		err := List(&out, Output{Template: template, Aliases: map[string]string{"Level": "labels.tier"}}, items, nil)
		if err != nil && !strings.HasSuffix(err.Error(), want) || err == nil && out.String() != want {
			t.Errorf("%s: got %q, %v; want %q", template, out.String(), err, want)
		}
	}
}

// Released versions applied every template to each item.
func TestTemplatesThatWorkOnItemsDoNotGetTheList(t *testing.T) {
	type item struct {
		ID     string            `json:"id"`
		Labels map[string]string `json:"labels"`
	}
	items := []item{{"a", map[string]string{"tier": "web"}}, {"b", map[string]string{"tier": "db"}}, {"c", nil}}
	const tier = `{{range $k, $v := .}}{{if eq (print $k) "labels"}}{{$v.tier}}{{end}}{{end}}`
	for _, c := range []struct {
		template string
		items    []item
		want     string
		fails    bool
	}{
		{template: `{{len .}}`, items: items, want: "2\n2\n2\n"},
		{template: `{{len .}}`},
		{template: `{{if len .}}{{.id}}{{end}}`, items: items, want: "a\nb\nc\n"},
		{template: `{{range .}}{{if eq (printf "%T" .) "map[string]interface {}"}}{{.tier}}{{end}}{{end}}`, items: items, want: "web\ndb\n\n"},
		{template: tier, items: items[:2], want: "web\ndb\n"},
		{template: tier, items: items, want: "web\ndb\n", fails: true},
		{template: `{{(index . 0).id}}`},
		{template: `{{tojson .}}`, want: "[]\n"},
	} {
		var out strings.Builder
		if err := List(&out, Output{Template: c.template}, c.items, nil); (err != nil) != c.fails || out.String() != c.want {
			t.Errorf("%s on %d items: got %q, %v; want %q", c.template, len(c.items), out.String(), err, c.want)
		}
	}
}

func TestLengthOfAnItemSaysHowToCount(t *testing.T) {
	type item struct {
		ID string `json:"id"`
	}
	three := []item{{"a"}, {"b"}, {"c"}}
	for _, c := range []struct {
		template string
		items    []item
		want     string
		noted    bool
	}{
		{`{{len .}}`, three, "1\n1\n1\n", true},
		{`{{len .}}`, nil, "", true},
		{`{{. | len}}`, three, "1\n1\n1\n", true},
		{`{{if gt (len .) 2}}many{{end}}`, three, "\n\n\n", true},
		{`{{len .id}}`, three, "1\n1\n1\n", false},
		{`{{with .id}}{{len .}}{{end}}`, three, "1\n1\n1\n", false},
		{`{{len .}} {{(index . 0).id}}`, three, "3 a\n", false},
		{`x`, three, "x\nx\nx\n", false},
	} {
		var out, notes strings.Builder
		var output Output
		list := output.For(&cli.Command{Name: "list", Action: func(*cli.Context) error { return List(&out, output, c.items, nil) }})
		err := (&cli.App{Commands: []*cli.Command{list}, ErrWriter: &notes}).Run([]string{"ciao", "list", "-f", c.template})
		if err != nil || out.String() != c.want || strings.Contains(notes.String(), "-f x | wc -l") != c.noted {
			t.Errorf("%s on %d items: got %q and the note %q, %v", c.template, len(c.items), out.String(), notes.String(), err)
		}
	}
}
