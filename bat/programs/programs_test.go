package programs

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm/image"
)

// TestFindNamesTheRemedy also checks that a lookup, which may be root's, creates nothing in the
// user's cache.
func TestFindNamesTheRemedy(t *testing.T) {
	cache := filepath.Join(t.TempDir(), "cache")
	t.Setenv(image.CacheVariable, cache)
	files, err := Redis.Find()
	if strings.HasPrefix(files.Tar, image.Provided) {
		t.Skip("this machine provides the images to all users")
	}
	if !errors.Is(err, ErrNotBuilt) || !strings.Contains(err.Error(), "bat --build-images") {
		t.Errorf("Find() = %v, %v; want an error that names the command", files, err)
	}
	if _, err := os.Stat(cache); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the lookup created the cache: %v", err)
	}
}
