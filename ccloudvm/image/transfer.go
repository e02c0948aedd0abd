package image

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// A Transfer describes an image on its way to another store.
type Transfer struct {
	Image     Image        `json:"image"`               // without paths
	Preferred bool         `json:"preferred,omitempty"` // see [Store.Prefer]
	Sources   []indexEntry `json:"sources,omitempty"`
}

// Export describes an image whose files are in dir. That may be a copy of the store's directory.
func (s *Store) Export(img Image, dir string) Transfer {
	if built, ok := readBuilt(dir); ok {
		img = built
	}
	img.Disk, img.Kernel, img.Initrd, img.Why = "", "", "", ""
	_, err := os.Stat(s.preference(img))
	t := Transfer{Image: img, Preferred: err == nil}
	entries, _ := filepath.Glob(s.path("index", "*.json")) // the pattern is right
	for _, file := range entries {
		var e indexEntry
		// A URL may have a password, or a signature in its query.
		if b, err := os.ReadFile(file); err == nil && json.Unmarshal(b, &e) == nil && e.Digest == img.Digest &&
			strings.HasPrefix(e.URL, "http") && !strings.ContainsAny(e.URL+e.SumsURL, "@?") {
			t.Sources = append(t.Sources, e)
		}
	}
	return t
}

// Files returns the names of the image's files.
func (t Transfer) Files() []string {
	if t.Image.Append != "" {
		return []string{"disk." + t.Image.Format, "kernel", "initrd"}
	}
	return []string{"disk." + t.Image.Format}
}

var recipeDigest = lazyregexp.New(`^[a-z]+:[0-9a-f]{32,64}$`)

// Valid reports whether a store could have described an image like this.
func (t Transfer) Valid() bool {
	img := t.Image
	if img.Disk+img.Kernel+img.Initrd != "" {
		return false
	}
	if img.Origin == Built {
		return img.Format == "qcow2" && recipeDigest.MatchString(img.Digest)
	}
	_, err := parseDigest(img.Digest)
	return err == nil && img.Append == "" && (img.Format == "qcow2" || img.Format == "raw")
}

// Check refuses the files in dir if the disk refers to other files, or is not the download that its
// digest names.
func (t Transfer) Check(ctx context.Context, dir string) error {
	disk := filepath.Join(dir, t.Files()[0])
	info, err := Inspect(ctx, disk)
	if err == nil && info.Format != t.Image.Format {
		err = fmt.Errorf("%w: it is not %s", ErrUnsafe, t.Image.Format)
	}
	if err != nil || t.Image.Origin == Built {
		return err
	}
	d, _ := parseDigest(t.Image.Digest) // see Valid
	file, err := os.Open(disk)
	if err != nil {
		return err
	}
	defer file.Close()
	h := d.hash()
	if _, err := io.Copy(h, readerContext{ctx, file}); err != nil {
		return err
	}
	if hex.EncodeToString(h.Sum(nil)) != d.hex {
		return ErrDigest
	}
	return nil
}

// Import moves the checked files in dir into the store. A built image replaces the store's build of
// the same recipe, because no two builds are the same.
func (s *Store) Import(ctx context.Context, t Transfer, dir string) error {
	img := t.Image
	name := strings.ReplaceAll(img.Digest, ":", "-")
	unlock, err := s.lock(ctx, name, nil)
	if err != nil {
		return err
	}
	defer unlock()
	work := s.path("partial", "import-"+name)
	if err := errors.Join(os.RemoveAll(work), os.Mkdir(work, 0o755)); err != nil {
		return err
	}
	defer os.RemoveAll(work)
	for _, file := range t.Files() {
		from, to := filepath.Join(dir, file), filepath.Join(work, file)
		if os.Rename(from, to) != nil { // the store is on another file system
			err = copyFile(ctx, from, to)
		}
		if err := errors.Join(err, os.Chmod(to, 0o444)); err != nil {
			return err
		}
	}
	if img.Origin == Built {
		return s.importBuilt(t, work)
	}
	d, _ := parseDigest(img.Digest) // see Valid
	if _, found := s.have(img.Digest); !found {
		err = os.Rename(filepath.Join(work, t.Files()[0]), s.blob(d))
	}
	for _, e := range t.Sources {
		if e.Digest = img.Digest; e.Checked.After(time.Now()) {
			e.Checked = time.Now()
		}
		err = errors.Join(err, s.index(e))
	}
	return err
}

func (s *Store) importBuilt(t Transfer, work string) error {
	description, err := json.MarshalIndent(t.Image, "", "  ")
	if err == nil {
		err = os.WriteFile(filepath.Join(work, "image.json"), description, 0o444)
	}
	if err != nil {
		return err
	}
	dir := s.builtDir(t.Image.Digest)
	_, absent := os.Stat(s.preference(t.Image))
	if _, err := os.Stat(dir); err == nil {
		if err := s.Remove(Stored{Path: dir}); err != nil {
			return err
		}
	}
	if err := os.Rename(work, dir); err != nil || !t.Preferred && absent != nil {
		return err
	}
	return s.Prefer(t.Image.In(dir))
}
