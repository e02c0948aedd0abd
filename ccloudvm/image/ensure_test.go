package image

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/internal/statefile"
)

// TestImageOfAnEarlierVersion: who cannot build a new image goes on with the old one.
func TestImageOfAnEarlierVersion(t *testing.T) {
	store, err := Open(t.TempDir())
	require.NoError(t, err)
	const digest = "recipe:f12036b9cfe4dc5f3967429ead5498a6"
	require.NoError(t, os.MkdirAll(store.builtDir(digest), 0o755))
	record := `{"name": "debian-bookworm", "digest": "` + digest + `", "format": "qcow2", "append": "root=/dev/vda", "packages": ["git", "make"]}`
	require.NoError(t, os.WriteFile(filepath.Join(store.builtDir(digest), "image.json"), []byte(record), 0o444))
	if img, found := store.earlier(Recipe{Suite: "bookworm", Packages: []string{"make", "git"}}); !found || img.Digest != digest {
		t.Errorf("%+v, %v", img, found)
	}
	for _, other := range []Recipe{{Suite: "bookworm"}, {Suite: "trixie", Packages: []string{"git", "make"}}} {
		if img, found := store.earlier(other); found {
			t.Errorf("%+v gets %+v", other, img)
		}
	}
}

func TestBuiltImageServesRequestsWithPackages(t *testing.T) {
	s, err := Open(t.TempDir())
	require.NoError(t, err)
	plain := Image{Digest: Recipe{Suite: "trixie"}.Digest(), Format: "qcow2", Origin: Built}
	dir := s.builtDir(plain.Digest)
	require.NoError(t, os.Mkdir(dir, 0o755))
	require.NoError(t, statefile.WriteJSON(filepath.Join(dir, "image.json"), plain, false))
	serves := func(policy Policy, packages ...string) bool {
		img, held := s.Held(Request{Name: "debian-13", Policy: policy, Packages: packages})
		if held && !slices.Equal(img.Packages, []string{"git"}) {
			t.Errorf("of %q, it is said to have %q", packages, img.Packages)
		}
		return held
	}
	if !serves(Auto, "git") || serves(Auto, "git", "make") {
		t.Error("an image that nobody asked for must serve only the packages that it has")
	}
	require.NoError(t, s.Prefer(plain.In(dir)))
	if !serves(Auto, "git", "make") || serves(BuildOnly, "git", "make") || serves(DownloadOnly, "git") {
		t.Error("a preferred image must replace an automatic download or build, and nothing else")
	}
}
