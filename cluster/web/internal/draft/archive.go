package draft

import (
	"archive/zip"
	"bytes"
	"cmp"
	"io/fs"
	"path"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster/deploy/source"
)

// Zip packs the files of a source into a folder with the project's name. Files from outside the
// project's directory go into its folder _outside, so that unpacking writes nowhere else.
func Zip(s source.Source, changed time.Time) ([]byte, error) {
	var packed bytes.Buffer
	archive := zip.NewWriter(&packed)
	for _, f := range s.Files {
		if f.Omitted != "" {
			continue
		}
		name := path.Clean(strings.NewReplacer(`\`, "_", ":", "_").Replace(f.Name))
		if !fs.ValidPath(name) || name == "." {
			name = path.Join("_outside", path.Clean("/"+name))
		}
		header := &zip.FileHeader{Name: s.Name + "/" + name, Method: zip.Deflate, Modified: changed}
		header.SetMode(fs.FileMode(cmp.Or(f.Mode, 0o644)).Perm())
		entry, err := archive.CreateHeader(header)
		if err == nil {
			_, err = entry.Write(f.Content)
		}
		if err != nil {
			return nil, err
		}
	}
	err := archive.Close()
	return packed.Bytes(), err
}
