package imagearchive_test

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	. "github.com/ciaocloud/ciao/cluster/internal/imagearchive/archivetest"
	"github.com/ciaocloud/ciao/internal/require"
)

// Members are written as "directory/", "file=content", "symlink->target" and "hardlink=>target".
func layerOf(t *testing.T, members string) []byte {
	t.Helper()
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	for member := range strings.FieldsSeq(members) {
		name, content, _ := strings.Cut(member, "=")
		header := &tar.Header{Name: name, Size: int64(len(content))}
		for arrow, kind := range map[string]byte{"->": tar.TypeSymlink, "=>": tar.TypeLink} {
			if name, target, found := strings.Cut(member, arrow); found {
				header, content = &tar.Header{Typeflag: kind, Name: name, Linkname: target}, ""
			}
		}
		require.NoError(t, w.WriteHeader(header))
		io.WriteString(w, content)
	}
	require.NoError(t, w.Close())
	return out.Bytes()
}

func membersOf(t *testing.T, archive io.Reader) (members []string) {
	t.Helper()
	marks := map[byte]string{tar.TypeDir: "/", tar.TypeReg: "=", tar.TypeSymlink: "->", tar.TypeLink: "=>"}
	for r := tar.NewReader(archive); ; {
		header, err := r.Next()
		if errors.Is(err, io.EOF) {
			return members
		}
		require.NoError(t, err)
		content, err := io.ReadAll(r)
		require.NoError(t, err)
		members = append(members, header.Name+marks[header.Typeflag]+header.Linkname+string(content))
	}
}

func TestLayersAreMerged(t *testing.T) {
	for name, test := range map[string]struct{ lower, upper, want string }{
		"a file is replaced":        {"d/ d/a=1 d/b=1", "./d/ ./d/a=2", "d/b=1 d/ d/a=2"},
		"a whiteout":                {"d/ d/a=1 e=1", ".wh.d", "e=1"},
		"an opaque directory":       {"d/a=1 d/s/b=1", "d/s/c=2 d/.wh..wh..opq", "d/s/c=2"},
		"a file over a directory":   {"d/ d/a=1", "d=2", "d=2"},
		"a file below a symlink":    {"d->/etc", "d/passwd=2", "d/passwd=2"},
		"hard links":                {"b=1 a=>b", "c=>b", "a=1 b=>a c=>a"},
		"a link's target is hidden": {"a=1 b=>a", "a=2", "b=1 a=2"},
		"a link out of the image":   {"a=1", "b=>../../etc/shadow", "a=1"},
	} {
		image, err := check(t.Context(), OCI(t, Image{Layers: [][]byte{layerOf(t, test.lower), layerOf(t, test.upper)}}))
		require.NoError(t, err)
		var out bytes.Buffer
		require.NoError(t, image.WriteFiles(t.Context(), &out))
		if diff := cmp.Diff(strings.Fields(test.want), membersOf(t, &out)); diff != "" {
			t.Errorf("%s: %s", name, diff)
		}
	}
}
