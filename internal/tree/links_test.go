package tree_test

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/internal/manual/markdown"
)

// checkout has the files that a commit of all changes would have, and their folders. A link to any
// other file, such as one in bin, works only on this machine.
type checkout struct {
	files   []string
	exists  map[string]bool
	anchors map[string][]markdown.Heading // of the pages that have been read
}

func readCheckout(t *testing.T) *checkout {
	t.Helper()
	names, err := exec.CommandContext(t.Context(), "git", "ls-files", "-z", "--cached", "--others", "--exclude-standard").Output()
	if err != nil {
		t.Skip("not a checkout")
	}
	c := &checkout{exists: map[string]bool{}, anchors: map[string][]markdown.Heading{}}
	for name := range strings.SplitSeq(strings.TrimSuffix(string(names), "\x00"), "\x00") {
		info, err := os.Stat(name)
		if err != nil {
			continue // removed, and not committed yet
		}
		if info.Mode().IsRegular() {
			c.files = append(c.files, name)
		}
		for name = path.Clean(name); !c.exists[name]; name = path.Dir(name) {
			c.exists[name] = true
		}
	}
	return c
}

var lineNumbers = regexp.MustCompile(`^L\d+(-L\d+)?$`)

// find returns an error unless GitHub can show the file at the anchor, which may be empty.
func (c *checkout) find(file, anchor string) error {
	if readme := path.Join(file, "README.md"); c.exists[readme] && file != "" {
		file = readme
	}
	switch {
	case !c.exists[file]:
		return errors.New("the repository has no such file")
	case anchor == "" || path.Ext(file) != ".md" && lineNumbers.MatchString(anchor):
		return nil
	case path.Ext(file) == ".md" && c.anchors[file] == nil:
		text, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		c.anchors[file] = markdown.Headings(string(text))
	}
	if !slices.ContainsFunc(c.anchors[file], func(h markdown.Heading) bool { return h.Anchor == anchor }) {
		return errors.New("there is no such heading")
	}
	return nil
}

// TestLinks checks that the files and headings that pages link to exist.
func TestLinks(t *testing.T) {
	tree := readCheckout(t)
	for _, name := range tree.files {
		if path.Ext(name) != ".md" {
			continue
		}
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		for _, link := range markdown.Links(string(text)) {
			if file, anchor, local := link.Resolve(name); local {
				if err := tree.find(file, anchor); err != nil {
					t.Errorf("%s links to %s: %v", name, link.Target, err)
				}
			}
		}
		for _, link := range markdown.Undefined(string(text)) {
			t.Errorf("%s does not define the label of %s", name, link)
		}
	}
}

var mention = regexp.MustCompile(`^(docs/(?:README|[a-z]+/[\w-]+)\.md)(?:#([\w-]+))?`)

// TestLinksInCode checks the pages of the manual that messages, comments, scripts and workflows
// name by their path from the root of the tree.
func TestLinksInCode(t *testing.T) {
	tree := readCheckout(t)
	for _, name := range tree.files {
		if strings.Contains(name, "/testdata/") || strings.HasPrefix(name, "internal/manual/") && strings.HasSuffix(name, "_test.go") {
			continue // they have old or invented pages
		}
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		for at := bytes.Index(text, []byte("docs/")); at >= 0; at = bytes.Index(text, []byte("docs/")) {
			if match := mention.FindSubmatch(text[at:]); match != nil {
				if err := tree.find(string(match[1]), string(match[2])); err != nil {
					t.Errorf("%s refers to %s: %v", name, match[0], err)
				}
			}
			text = text[at+1:]
		}
	}
}

// TestManualIndex checks that the lists of docs/README.md, which are also the site's navigation,
// have one entry for each page. ADRs have their own index.
func TestManualIndex(t *testing.T) {
	const index = "docs/README.md"
	text, err := os.ReadFile(index)
	if err != nil {
		t.Fatal(err)
	}
	_, lists, _ := strings.Cut(string(text), "\n## ")
	entries := map[string]int{}
	for line := range strings.Lines(lists) {
		if links := markdown.Links(line); strings.HasPrefix(strings.TrimSpace(line), "- ") && len(links) == 1 {
			if page, anchor, _ := links[0].Resolve(index); anchor == "" {
				entries[page]++
			}
		}
	}
	inManual := regexp.MustCompile(`^(docs/.+|[^/]+|examples/README)\.md$`)
	for _, page := range readCheckout(t).files {
		if inManual.MatchString(page) && page != index && !strings.HasPrefix(page, "docs/adr/0") && entries[page] != 1 {
			t.Errorf("%s must have one list entry that links only to %s, and has %d", index, page, entries[page])
		}
	}
}
