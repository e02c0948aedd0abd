package markdown_test

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/internal/manual/markdown"
)

// page lets a test write ' for a backquote.
func page(text string) string { return strings.ReplaceAll(text, "'", "`") }

func TestLinks(t *testing.T) {
	text := page(`[a](one.md#x), ['b'](two.md "title"), [![c](three.png)](four.md) and [d
e](<five.md>), [f](six (6).md), <img alt="g" src="seven.png">, a lone ' and [h][Label].

[label]: eight.md

'[no](span.md)', ''a ' [no](span.md)'', \[no\](escaped.md) <!-- [no](comment.md) -->

1. An item:
   ''''md
   '''
   [no](block.md)
   ''''
[i](nine.md)
`)
	var got []string
	for _, link := range markdown.Links(text) {
		got = append(got, text[link.Start:link.End])
	}
	want := []string{"one.md#x", "two.md", "three.png", "four.md", "five.md", "six (6).md", "seven.png", "eight.md", "nine.md"}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("(-want +got): %s", diff)
	}
}

func TestResolve(t *testing.T) {
	for target, want := range map[string]string{
		"#top":                     "docs/use/a.md#top",
		"../operate/b.md#x":        "docs/operate/b.md#x",
		"../../examples/":          "examples#",
		"/README.md":               "README.md#",
		"a%20b.md":                 "docs/use/a b.md#",
		"https://example.org/a.md": "elsewhere",
		"mailto:ann@example.org":   "elsewhere",

		markdown.Repository + "/blob/main/go.mod#L3": "go.mod#L3",
		markdown.Repository + "/releases":            "elsewhere",
	} {
		got := "elsewhere"
		if file, anchor, local := (markdown.Link{Target: target}).Resolve("docs/use/a.md"); local {
			got = file + "#" + anchor
		}
		if got != want {
			t.Errorf("%s leads to %s, want %s", target, got, want)
		}
	}
}

func TestUndefined(t *testing.T) {
	got := markdown.Undefined(page("[a][One], [one][], [b][two], [three][], 'm[i][j]'\n\n[one]: x.md\n"))
	if diff := cmp.Diff([]string{"[b][two]", "[three][]"}, got); diff != "" {
		t.Errorf("(-want +got): %s", diff)
	}
}

func TestHeadings(t *testing.T) {
	var got []string
	for _, heading := range markdown.Headings(page("# A node's '--dry-run'\n## Limits\n'''sh\n# comment\n'''\n## Limits ##\n### Limits\n## [Größe](x.md) &amp; a_b\n## GET /v1/{id}\n#no\n")) {
		got = append(got, heading.Anchor)
	}
	if diff := cmp.Diff([]string{"a-nodes---dry-run", "limits", "limits-1", "limits-2", "größe--a_b", "get-v1id"}, got); diff != "" {
		t.Errorf("(-want +got): %s", diff)
	}
}
