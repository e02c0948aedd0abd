package main

import (
	"strings"
	"testing"
	"testing/fstest"

	"github.com/google/go-cmp/cmp"
)

func files(texts map[string]string) fstest.MapFS {
	tree := fstest.MapFS{}
	for name, text := range texts {
		tree[name] = &fstest.MapFile{Data: []byte(text)}
	}
	return tree
}

func TestBookSources(t *testing.T) {
	got, err := bookSources(files(map[string]string{
		index: "- [Not an entry](use/a.md)\n## Use\n- [Overview](../README.md)\n- Guides\n  - [A](use/a.md): notes\n- [ADRs](adr/README.md)\n",

		"README.md":            "# ciao\n![web](docs/images/web.png) [manual](docs/) [site](https://example.org/a.md)\n",
		"docs/use/a.md":        "# A\n## A\n[up](#a) [start](../../README.md#ciao) [file](../../examples/a.yaml) [folder](../../examples)\n",
		adrIndex:               "ADRs\n",
		"docs/adr/0001-one.md": "# 1. One\n",
		"docs/images/web.png":  "image",
		"examples/a.yaml":      "",
	}))
	if err != nil {
		t.Fatal(err)
	}
	want := map[string]string{
		"SUMMARY.md": "# Summary\n\n[Contents](index.md)\n\n# Use\n\n- [Overview](overview.md)\n- [Guides]()\n  - [A](use/a.md)\n" +
			"- [ADRs](adr/index.md)\n  - [1. One](adr/0001-one.md)\n",
		"index.md":    "- [Not an entry](use/a.md)\n## Use {#use}\n- [Overview](overview.md)\n- Guides\n  - [A](use/a.md): notes\n- [ADRs](adr/index.md)\n",
		"overview.md": "# ciao {#ciao}\n![web](images/web.png) [manual](index.md) [site](https://example.org/a.md)\n",
		"use/a.md": "# A {#a}\n## A {#a-1}\n[up](#a) [start](../overview.md#ciao) [file](https://github.com/ciaocloud/ciao/blob/main/examples/a.yaml) " +
			"[folder](https://github.com/ciaocloud/ciao/tree/main/examples)\n",
		"adr/index.md":    "ADRs\n",
		"adr/0001-one.md": "# 1. One {#1-one}\n",
		"images/web.png":  "image",
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("(-want +got): %s", diff)
	}
}

func TestBookSourcesRefuses(t *testing.T) {
	for entries, want := range map[string]string{
		"- [A](a.md), [B](b.md)":   "one whole page",
		"- [A](a.md#part)":         "one whole page",
		"- [A](a.md)\n- [A](a.md)": "one whole page",
		"- [C](c.md)":              "docs/README.md links to c.md",
		"- [B](b.md)":              "docs/b.md links to gone.png",
	} {
		_, err := bookSources(files(map[string]string{index: "## Use\n" + entries, "docs/a.md": "", "docs/b.md": "![](gone.png)"}))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want an error with %q", entries, err, want)
		}
	}
}

func TestCheck(t *testing.T) {
	for body, want := range map[string]string{
		`<a href="../index.html#top"></a><a href="#here" id="here"></a><a href="https://example.org"></a>`: "",

		`<a href="../index.html#gone"></a>`:       "no such anchor",
		`<a href="gone.html"></a>`:                "no such file",
		`<a href="/a.html"></a>`:                  "no such file",
		`<img src="https://example.org/a.png">`:   "other hosts",
		`<link href="//example.org/a.css">`:       "other hosts",
		`<script src="../../script.js"></script>`: "no such file",
	} {
		err := check(files(map[string]string{"index.html": `<h1 id="top"></h1>`, "use/a.html": body}))
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", body, err, want)
		}
	}
}
