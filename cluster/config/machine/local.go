package machine

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"

	"github.com/ciaocloud/ciao/internal/filekind"
	"github.com/ciaocloud/ciao/internal/redact"
	"github.com/ciaocloud/ciao/internal/statefile"
)

// Local returns the machine that this program runs on.
func Local() Machine { return local{} }

type local struct{}

func (local) Abs(path string) (string, error)          { return filepath.Abs(path) }
func (local) Stat(path string) (fs.FileInfo, error)    { return filekind.Stat(path) }
func (local) Lstat(path string) (fs.FileInfo, error)   { return filekind.Lstat(path) }
func (local) Readlink(path string) (string, error)     { return os.Readlink(path) }
func (local) EvalSymlinks(path string) (string, error) { return filepath.EvalSymlinks(path) }
func (local) Open(path string) (io.ReadCloser, error)  { return os.Open(path) }
func (local) System() string                           { return runtime.GOOS }

func (local) OpenNow(path string) (io.ReadCloser, error) {
	return os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
}

func (local) SameFile(a, b string) bool {
	first, err := os.Stat(a)
	second, other := os.Stat(b)
	return err == nil && other == nil && os.SameFile(first, second)
}

func (local) ReadDir(path string, limit int) ([]fs.DirEntry, error) {
	if limit < 0 {
		return os.ReadDir(path)
	}
	dir, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	entries, err := dir.ReadDir(limit)
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return entries, err
}

func (local) Home() string {
	home, _ := os.UserHomeDir()
	return home
}

func (local) Spool() (Spool, error) {
	file, err := os.CreateTemp("", "ciao-upload-")
	if err != nil {
		return nil, err
	}
	_ = os.Remove(file.Name()) // so that a kill leaves nothing; Windows refuses
	return temporary{file}, nil
}

type temporary struct{ *os.File }

func (t temporary) Close() error {
	defer os.Remove(t.Name())
	return t.File.Close()
}

func (local) Recall(key string) []byte {
	value, _ := os.ReadFile(cacheFile(key))
	return value
}

func (local) Remember(key string, value []byte) {
	if name := cacheFile(key); name != "" && os.MkdirAll(filepath.Dir(name), 0o700) == nil {
		_ = statefile.Write(name, value, false) // it is only a cache
	}
}

// cacheFile is empty if the user has no cache directory.
func cacheFile(key string) string {
	directory, err := os.UserCacheDir()
	if err != nil {
		return ""
	}
	return filepath.Join(directory, "ciao", filepath.FromSlash(key))
}

func (local) Command(ctx context.Context, program string, args ...string) *exec.Cmd {
	command := exec.CommandContext(ctx, program, args...)
	command.Env = redact.Credentials(os.Environ())
	if runtime.GOOS != "windows" {
		command.Cancel = func() error { return command.Process.Signal(os.Interrupt) }
	}
	return command
}

// Root is a directory of the user's in which files can be written.
type Root = os.Root

// OpenRoot opens a Root. An [Upload] has none.
func OpenRoot(m Machine, directory string) (*Root, error) {
	if IsUpload(m) {
		return nil, errors.ErrUnsupported
	}
	return os.OpenRoot(directory)
}
