package untar_test

import (
	"archive/tar"
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/internal/untar"
)

// FuzzExtract extracts archives that are written as lists of DIRECTORY/, FILE=TEXT, SYMLINK>TARGET,
// LINK&TARGET and DEVICE. Package tar has its own fuzz target for the format.
func FuzzExtract(f *testing.F) {
	for _, entries := range []string{
		"../kept/file=new", "/file=new", "d/ d/../../kept/new=new", ".>..", "device d/ d/f=new h&d/f",
		"l>../kept l/file=new", "l>../kept l/", "l>../kept/file l=new", "l>../kept h&l/file h=new",
		"h&../kept/file", "l>.kept l/file=new", "l>.kept l/d/", "l>.kept/file l=new", "f=new f/f=new",
	} {
		f.Add(entries, false)
		f.Add(entries, true)
	}
	f.Fuzz(func(t *testing.T, entries string, followLinks bool) {
		top := t.TempDir()
		kept := []string{top + "/kept", top + "/root/.kept"}
		for _, directory := range kept {
			require.NoError(t, os.MkdirAll(directory, 0o700))
			require.NoError(t, os.WriteFile(directory+"/file", []byte("old"), 0o600))
		}
		root, err := os.OpenRoot(top + "/root")
		require.NoError(t, err)
		defer root.Close()
		t.Log(untar.Extract(root, archive(entries), untar.Options{
			FollowLinks: followLinks,
			// Only a link can then lead to .kept.
			Edit: func(h *tar.Header) (bool, error) { return !strings.Contains(h.Name, ".kept"), nil },
		}))
		if followLinks {
			kept = kept[:1]
		}
		for _, directory := range kept {
			names, _ := os.ReadDir(directory)
			if text, _ := os.ReadFile(directory + "/file"); len(names) != 1 || string(text) != "old" {
				t.Errorf("%s has %v, and its file %q", directory, names, text)
			}
		}
		require.NoError(t, filepath.Walk(top, func(name string, info fs.FileInfo, err error) error {
			if err == nil && (info.Mode()&^(fs.ModePerm|fs.ModeDir|fs.ModeSymlink) != 0 ||
				filepath.Dir(name) == top && info.Name() != "root" && info.Name() != "kept") {
				t.Errorf("%s was created with mode %s", name, info.Mode())
			}
			return nil // a path may be too long for Walk
		}))
	})
}

func archive(entries string) *tar.Reader {
	kinds := map[byte]byte{'=': tar.TypeReg, '>': tar.TypeSymlink, '&': tar.TypeLink}
	var data bytes.Buffer
	out := tar.NewWriter(&data)
	for entry := range strings.FieldsSeq(entries) {
		h := &tar.Header{Name: entry, Mode: 0o6755, Typeflag: tar.TypeChar}
		if at := strings.IndexAny(entry, "=>&"); at >= 0 {
			h.Name, h.Typeflag, h.Linkname = entry[:at], kinds[entry[at]], entry[at+1:]
		} else if strings.HasSuffix(entry, "/") {
			h.Typeflag = tar.TypeDir
		}
		if h.Typeflag == tar.TypeReg {
			h.Size = int64(len(h.Linkname))
		}
		if out.WriteHeader(h) == nil && h.Size > 0 {
			out.Write([]byte(h.Linkname))
		}
	}
	out.Close()
	return tar.NewReader(&data)
}
