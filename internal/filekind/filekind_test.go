package filekind

import (
	"io/fs"
	"testing"
	"testing/fstest"
)

// The modes are those that package os reports on Windows.
func TestCloudFilesAreRegular(t *testing.T) {
	const file, directory, reparse = 0o666, fs.ModeDir | 0o777, fs.ModeIrregular
	for name, c := range map[string]struct{ lstat, stat, want fs.FileMode }{
		"file":                     {file, file, file},
		"file in OneDrive":         {file | reparse, file | reparse, file},
		"directory in OneDrive":    {directory | reparse, directory | reparse, directory},
		"symbolic link to one":     {file | fs.ModeSymlink, file | reparse, file | fs.ModeSymlink},
		"junction":                 {file | reparse, directory, file | reparse},
		"junction into OneDrive":   {file | reparse, directory | reparse, file | reparse},
		"link that cannot be read": {file | reparse, 0, file | reparse},
		"socket":                   {file | fs.ModeSocket, file | fs.ModeSocket, file | fs.ModeSocket},
	} {
		files := fstest.MapFS{"entry": {Mode: c.lstat}}
		if c.stat != 0 {
			files["target"] = &fstest.MapFile{Mode: c.stat}
		}
		entry, _ := files.Lstat("entry")
		if got := unlessLink(entry, func() (fs.FileInfo, error) { return files.Stat("target") }).Mode(); got != c.want {
			t.Errorf("%s: the entry is %s, want %s", name, got, c.want)
		}
		if target, err := files.Stat("target"); err == nil && Plain(target).Mode() != c.stat&^reparse {
			t.Errorf("%s: its target is %s", name, Plain(target).Mode())
		}
	}
}
