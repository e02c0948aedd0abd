package filecopy_test

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/filecopy"
)

const before = "dir/ file=old link>dir outside/ outside/precious=old"

// directory makes a directory with the content before.
func directory(t *testing.T) string {
	root := t.TempDir()
	if err := unpack(archive(before), true, root); err != nil {
		t.Fatal(err)
	}
	return root
}

// archive makes the archive of DIRECTORY/, FILE=TEXT, SYMLINK>TARGET, LINK&TARGET and DEVICE.
func archive(entries string) []byte {
	var data bytes.Buffer
	out := tar.NewWriter(&data)
	for entry := range strings.FieldsSeq(entries) {
		h, text := &tar.Header{Name: entry, Mode: 0o6755, Typeflag: tar.TypeChar}, ""
		if at := strings.IndexAny(entry, "=>&"); at >= 0 {
			h.Name, h.Typeflag = entry[:at], map[byte]byte{'=': tar.TypeReg, '>': tar.TypeSymlink, '&': tar.TypeLink}[entry[at]]
			if h.Linkname = entry[at+1:]; h.Typeflag == tar.TypeReg {
				text, h.Size, h.Linkname = h.Linkname, int64(len(h.Linkname)), ""
			}
		} else if strings.HasSuffix(entry, "/") {
			h.Typeflag = tar.TypeDir
		}
		out.WriteHeader(h)
		out.Write([]byte(text))
	}
	out.Close()
	return data.Bytes()
}

func unpack(data []byte, several bool, dest string) error {
	entries, err := filecopy.Open(bytes.NewReader(data), several, func(string) {})
	if err != nil {
		return err
	}
	return entries.Unpack(dest)
}

// news lists what a directory has that is not in before.
func news(t *testing.T, root string) string {
	var found []string
	filepath.Walk(root, func(name string, info fs.FileInfo, _ error) error {
		entry := strings.TrimPrefix(name, root+"/")
		switch target, _ := os.Readlink(name); {
		case info.Mode()&(fs.ModeSetuid|fs.ModeSetgid|fs.ModeDevice) != 0:
			t.Errorf("%s has mode %s", entry, info.Mode())
		case info.IsDir():
			entry += "/"
		case target != "":
			entry += ">" + target
		default:
			text, _ := os.ReadFile(name)
			entry += "=" + string(text)
		}
		if name != root && !strings.Contains(" "+before+" ", " "+entry+" ") {
			found = append(found, entry)
		}
		return nil
	})
	return strings.Join(found, " ")
}

func TestPathRules(t *testing.T) {
	from := t.TempDir()
	if err := unpack(archive("f=new d/ d/x=new l>d"), true, from); err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct {
		source, dest, want string
		err                error
	}{
		{"f", "made", "made=new", nil},
		{"f", "file", "file=new", nil},
		{"f", "dir", "dir/f=new", nil},
		{"f", "link", "dir/f=new", nil},
		{"f", "made/", "", cluster.ErrNotFound},
		{"f", "file/", "", cluster.ErrInvalid},
		{"f", "file/below", "", cluster.ErrNotFound},
		{"f/", "dir", "", cluster.ErrNotFound},
		{"d", "made/", "made/ made/x=new", nil},
		{"d", "made/deeper", "", cluster.ErrNotFound},
		{"d", "file", "", cluster.ErrInvalid},
		{"d/", "dir", "dir/d/ dir/d/x=new", nil},
		{"d/.", "dir", "dir/x=new", nil},
		{"d/.", "made", "made/ made/x=new", nil},
		{"l", "dir", "dir/l>d", nil},
		{"l/", "dir", "dir/l/ dir/l/x=new", nil},
	} {
		to := directory(t)
		var data bytes.Buffer
		err := filecopy.Pack(&data, from+"/"+test.source, false, nil)
		if err == nil {
			err = unpack(data.Bytes(), false, to+"/"+test.dest)
		}
		if got := news(t, to); got != test.want || !errors.Is(err, test.err) {
			t.Errorf("%s to %s: %q, %v; want %q, %v", test.source, test.dest, got, err, test.want, test.err)
		}
	}
}

func TestHostileArchives(t *testing.T) {
	for _, test := range []struct {
		entries, want string
		err           error
	}{
		{"d/ d/../../outside/precious=new", "dir/d/", cluster.ErrInvalid},
		{"d/ sibling=new", "dir/d/", cluster.ErrInvalid},
		{"f=new f/below=new", "dir/f=new", cluster.ErrInvalid},
		{"d/ d/l>../../outside d/l/precious=new", "dir/d/ dir/d/l>../../outside", cluster.ErrInvalid},
		{"d/ d/l>.. d/l/sibling=new", "dir/d/ dir/d/l>..", cluster.ErrInvalid},
		{"d/ d/l>.. d/l/", "dir/d/ dir/d/l>..", cluster.ErrInvalid},
		{"d/ d/l>../../outside/precious d/l=new", "dir/d/ dir/d/l=new", nil},
		{"d/ d/l>../../outside d/h&d/l/precious", "dir/d/ dir/d/l>../../outside", cluster.ErrInvalid},
		{"d/ d/h&../file", "dir/d/", cluster.ErrInvalid},
		{"/d/ /d/f=new /d/h&/d/f /d/device", "dir/d/ dir/d/f=new dir/d/h=new", nil},
		{".>outside", "", cluster.ErrInvalid},
		{"device", "", cluster.ErrInvalid},
	} {
		to := directory(t)
		err := unpack(archive(test.entries), false, to+"/dir")
		if got := news(t, to); got != test.want || !errors.Is(err, test.err) {
			t.Errorf("%s: %q, %v; want %q, %v", test.entries, got, err, test.want, test.err)
		}
	}
}

func TestCutArchiveFailsAndTruncatesNothing(t *testing.T) {
	whole := archive("file=" + strings.Repeat("x", 600))
	for size := 0; size < len(whole); size += 256 {
		to := directory(t)
		err := unpack(whole[:size], true, to)
		if got := news(t, to); err == nil || got != "" && len(got) != len("file=")+600 {
			t.Errorf("cut at %d: %.30q, %v", size, got, err)
		}
	}
}

func TestPackLargeDirectory(t *testing.T) {
	const files = 1030 // more than are listed at once
	source := t.TempDir()
	for n := range files {
		if err := os.WriteFile(filepath.Join(source, strconv.Itoa(n)), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	var archive bytes.Buffer
	err := filecopy.Pack(&archive, source, false, nil)
	names := map[string]bool{}
	for entries := tar.NewReader(&archive); err == nil; {
		var h *tar.Header
		if h, err = entries.Next(); err == nil {
			names[h.Name] = true
		}
	}
	if err != io.EOF || len(names) != 1+files {
		t.Errorf("the archive has %d names: %v", len(names), err)
	}
}
