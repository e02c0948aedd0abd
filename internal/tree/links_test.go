package tree_test

import (
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var (
	blocks   = regexp.MustCompile("(?ms)^```.*?^```$")
	links    = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	headings = regexp.MustCompile(`(?m)^#+ (.+)$`)
	linked   = regexp.MustCompile(`\[([^\]]*)\]\([^)]*\)`)
	unnamed  = regexp.MustCompile(`[^\p{L}\p{N}_ -]`) // what is not in an anchor
)

// TestLinks checks that the pages and headings that links name exist.
func TestLinks(t *testing.T) {
	names, err := exec.CommandContext(t.Context(), "git", "ls-files", "-z", "*.md").Output()
	if err != nil {
		t.Skip("not a checkout")
	}
	pages := make(map[string]string)
	for name := range strings.SplitSeq(strings.TrimSuffix(string(names), "\x00"), "\x00") {
		text, err := os.ReadFile(name)
		if os.IsNotExist(err) {
			continue // removed, and not committed yet
		}
		if err != nil {
			t.Fatal(err)
		}
		pages[name] = blocks.ReplaceAllString(string(text), "")
	}
	for name, text := range pages {
		for _, link := range links.FindAllStringSubmatch(text, -1) {
			target, anchor, _ := strings.Cut(link[1], "#")
			if strings.Contains(target, "://") {
				continue
			}
			file := path.Join(path.Dir(name), target)
			if target == "" {
				file = name
			}
			if _, err := os.Stat(file); err != nil {
				t.Errorf("%s links to %s, which is not there", name, link[1])
			}
			if page, found := pages[file]; found && anchor != "" && !hasHeading(page, anchor) {
				t.Errorf("%s links to %s, and there is no such heading", name, link[1])
			}
		}
	}
}

// TestManualIndex checks that docs/README.md links to every page. ADRs have their own index.
func TestManualIndex(t *testing.T) {
	index, err := os.ReadFile("docs/README.md")
	if err != nil {
		t.Fatal(err)
	}
	pages, err := filepath.Glob("docs/*/*.md")
	if err != nil || len(pages) == 0 {
		t.Fatalf("found no pages: %v", err)
	}
	for _, page := range pages {
		target := strings.TrimPrefix(page, "docs/")
		if !strings.HasPrefix(target, "adr/0") && !strings.Contains(string(index), "]("+target+")") {
			t.Errorf("docs/README.md has no link to %s", target)
		}
	}
}

// hasHeading says whether a page has the heading to which GitHub gives an anchor.
func hasHeading(page, anchor string) bool {
	for _, heading := range headings.FindAllStringSubmatch(page, -1) {
		text := linked.ReplaceAllString(heading[1], "$1")
		text = unnamed.ReplaceAllString(strings.ToLower(text), "")
		if strings.ReplaceAll(text, " ", "-") == anchor {
			return true
		}
	}
	return false
}
