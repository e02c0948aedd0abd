package image

import (
	"testing"
	"testing/fstest"
)

// TestExtractionDigest checks that the cache never answers for another extraction.
func TestExtractionDigest(t *testing.T) {
	files := func(name, text string) fstest.MapFS { return fstest.MapFS{name: {Data: []byte(text)}} }
	seen := map[string]string{}
	for name, e := range map[string]Extraction{
		"the original":   {Suite: "bookworm", Files: files("make.sh", "a")},
		"another suite":  {Suite: "trixie", Files: files("make.sh", "a")},
		"a package":      {Suite: "bookworm", Packages: []string{"nginx"}, Files: files("make.sh", "a")},
		"another script": {Suite: "bookworm", Files: files("make.sh", "b")},
		"a moved script": {Suite: "bookworm", Files: files("below/make.sh", "a")},
	} {
		digest, err := e.digest()
		if err != nil {
			t.Fatal(err)
		}
		if other, taken := seen[digest]; taken {
			t.Errorf("%s and %s have the same digest", name, other)
		}
		seen[digest] = name
	}
}
