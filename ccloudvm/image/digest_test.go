package image

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/internal/arch"
)

// TestDigestsAreThoseOfUsersImages: with another digest, every user's machine makes its images
// again. Change the digests here only together with the scripts that build them.
func TestDigestsAreThoseOfUsersImages(t *testing.T) {
	t.Setenv("CIAO_TEMPLATES", t.TempDir())
	for _, test := range []struct {
		recipe Recipe
		want   string
	}{
		{Recipe{Suite: "bookworm"}, "recipe:f3a1f8dff93a18da06b05dc54d083d89"},
		{Recipe{Suite: "trixie", Packages: []string{"git", "make"}}, "recipe:bb11b26de6068347b3501b64718551dc"},
		{Recipe{Suite: "bookworm", Boots: true}, "recipe:f53e6409216bf7a874726fd8e0d6ac94"},
	} {
		test.recipe.Arch = arch.ARM64
		if test.recipe.Digest() == test.want {
			t.Errorf("%+v has the digest of amd64", test.recipe)
		}
		test.recipe.Arch = arch.AMD64
		if got := test.recipe.Digest(); got != test.want {
			t.Errorf("%+v: %s, want %s", test.recipe, got, test.want)
		}
	}
	if got, err := tinyDigest(arch.Of(arch.AMD64)); got != "recipe:6e06e420aa152dd9228daeb33f021f2b" {
		t.Errorf("tiny: %s, %v", got, err)
	}
}

// TestTemplatesChangeDigests: whoever replaces a script gets an image that is made by it.
func TestTemplatesChangeDigests(t *testing.T) {
	folder := t.TempDir()
	t.Setenv("CIAO_TEMPLATES", folder)
	recipe := Recipe{Suite: "bookworm"}
	debian := recipe.Digest()
	tiny, err := tinyDigest(arch.Of(arch.AMD64))
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"images/debian/prepare.sh", "images/tiny/boot.sh"} {
		path := filepath.Join(folder, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte("echo mine\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := recipe.digest(); err != nil || got == debian {
		t.Errorf("debian: %s, %v", got, err)
	}
	if got, err := tinyDigest(arch.Of(arch.AMD64)); err != nil || got == tiny {
		t.Errorf("tiny: %s, %v", got, err)
	}
	args, err := buildArgs(recipe, "root", t.TempDir())
	if err != nil || !strings.Contains(strings.Join(args, "\n"), "--essential-hook=echo mine\n") {
		t.Errorf("the build does not run the user's script: %v", err)
	}
}
