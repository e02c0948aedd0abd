package image

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/ciaocloud/ciao/internal/require"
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
