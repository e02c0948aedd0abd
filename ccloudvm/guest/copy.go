package guest

import (
	"archive/tar"
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/ciaocloud/ciao/internal/clip"
	"github.com/ciaocloud/ciao/templates"
)

// CopyOptions say how to copy.
type CopyOptions struct {
	Recursive bool              // directories are refused without it
	Progress  func(bytes int64) // called with the sum so far, optional
	// Name is what an upload is called in a directory that it is put into; empty: as its source.
	Name string
	// KeepNewer makes the upload of a directory skip the files that are newer in the guest.
	KeepNewer bool
}

// ErrIsDirectory says that a directory was to be copied without Recursive.
var ErrIsDirectory = errors.New("is a directory (use -r to copy it)")

// entry is the name of what is copied inside the tar stream.
const entry = "entry"

// The kinds of what is copied.
const (
	aDirectory = "directory" // as a tar stream with one entry
	aFile      = "file"      // the same
	aStream    = "stream"    // content alone: of devices, pipes and others whose size nobody knows
)

const isDirectoryStatus = 21

// Upload copies source on the host to destination in the guest, where a relative path starts in the
// user's home. Modes, times, holes and symbolic links are kept. A file arrives whole or not at all;
// into a directory that exists, the source is put under its own name, as cp does. Devices, pipes
// and what links lead to are written into.
func (c *Client) Upload(ctx context.Context, source, destination string, o CopyOptions) error {
	info, err := os.Stat(source)
	if err != nil {
		return err
	}
	if info.IsDir() && !o.Recursive {
		return fmt.Errorf("%s: %w", source, ErrIsDirectory)
	}
	absolute, err := filepath.Abs(source) // so that "." has a name
	if err != nil {
		return err
	}
	if !info.IsDir() {
		stream, err := asStream(source, info)
		if err != nil {
			return err
		}
		if stream != nil {
			defer stream.Close()
			return c.send(ctx, stream, source, destination, filepath.Base(absolute), aStream, o)
		}
	}
	reader, writer := io.Pipe()
	defer reader.Close()
	packed := make(chan error, 1)
	go func() {
		err := pack(writer, absolute)
		writer.CloseWithError(err)
		packed <- err
	}()
	kind := aFile
	if info.IsDir() {
		kind = aDirectory
	}
	err = c.send(ctx, reader, source, destination, filepath.Base(absolute), kind, o)
	reader.Close()
	if packErr := <-packed; packErr != nil && !errors.Is(packErr, io.ErrClosedPipe) {
		return fmt.Errorf("copy %s to the guest: %w", source, packErr)
	}
	return err
}

// asStream opens a file whose size is not known before it is read: a pipe, a device, or one of
// those that the kernel makes up. It is nil for others.
func asStream(source string, info os.FileInfo) (io.ReadCloser, error) {
	if info.Mode().IsRegular() && info.Size() > 0 {
		return nil, nil
	}
	f, err := os.Open(source)
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return f, nil
	}
	if n, _ := f.ReadAt(make([]byte, 1), 0); n == 0 {
		f.Close()
		return nil, nil
	}
	return f, nil
}

// UploadFrom writes what it reads to destination in the guest, by the rules of [Client.Upload].
func (c *Client) UploadFrom(ctx context.Context, source io.Reader, destination string, o CopyOptions) error {
	return c.send(ctx, source, "standard input", destination, "", aStream, o)
}

func (c *Client) send(ctx context.Context, r io.Reader, source, destination, name, kind string, o CopyOptions) error {
	if destination == "" {
		destination = "~/"
	}
	script, err := templates.Read("guest/upload.sh")
	if err != nil {
		return err
	}
	argv := []string{"sh", "-c", script, "copy", destination, cmp.Or(o.Name, name), kind}
	if o.KeepNewer {
		argv = append(argv, "keep")
	}
	var stderr Tail
	err = c.Run(ctx, Command{Argv: argv, Stdin: &meter{r: r, report: o.Progress}, Stderr: &stderr})
	if err != nil {
		return fmt.Errorf("copy %s to the guest: %w", source, stderr.explain(err))
	}
	return nil
}

// Download copies source in the guest to destination on the host, by the rules of [Client.Upload].
// Nothing the guest sends is written outside of the destination.
func (c *Client) Download(ctx context.Context, source, destination string, o CopyOptions) error {
	final, err := resolve(cmp.Or(destination, "."))
	if err != nil {
		return err
	}
	if info, err := os.Stat(final); err == nil && !info.IsDir() && !info.Mode().IsRegular() {
		f, err := os.OpenFile(final, os.O_WRONLY, 0)
		if err != nil {
			return err
		}
		return errors.Join(c.DownloadTo(ctx, source, f, o), f.Close())
	}
	return c.receive(ctx, source, o, func(kind string, r io.Reader) error {
		name := path.Base(path.Clean(source))
		if kind == aStream {
			return writeStream(r, final, name)
		}
		return unpack(r, final, name)
	})
}

// DownloadTo writes the content of a file in the guest.
func (c *Client) DownloadTo(ctx context.Context, source string, w io.Writer, o CopyOptions) error {
	o.Recursive = false
	return c.receive(ctx, source, o, func(kind string, r io.Reader) error {
		if kind != aStream {
			t := tar.NewReader(r)
			if h, err := t.Next(); err != nil || h.Typeflag != tar.TypeReg {
				return errors.Join(errors.New("the guest sent no file"), err)
			}
			if _, err := io.Copy(w, t); err != nil {
				return err
			}
			w = io.Discard // read the padding, or the sender fails
		}
		_, err := io.Copy(w, r)
		return err
	})
}

// receive makes the guest send source, and passes the stream and its kind to take.
func (c *Client) receive(ctx context.Context, source string, o CopyOptions, take func(kind string, r io.Reader) error) error {
	script, err := templates.Read("guest/download.sh")
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	reader, writer := io.Pipe()
	defer reader.Close()
	taken := make(chan error, 1)
	go func() {
		buffered := bufio.NewReader(reader)
		kind, err := buffered.ReadString('\n')
		if err == nil {
			err = take(strings.TrimSpace(kind), &meter{r: buffered, report: o.Progress})
		}
		reader.CloseWithError(errors.Join(err, io.ErrClosedPipe))
		if err != nil {
			cancel() // the guest need not send the rest
		}
		taken <- err
	}()
	var stderr Tail
	err = c.Run(ctx, Command{Argv: []string{"sh", "-c", script, "copy", source, fmt.Sprint(o.Recursive)}, Stdout: writer, Stderr: &stderr})
	if err != nil {
		writer.CloseWithError(err) // what has come so far is not put into place
	} else {
		writer.Close()
	}
	takeErr := <-taken
	var exit *ExitError
	switch {
	case errors.As(err, &exit) && exit.Code == isDirectoryStatus:
		return fmt.Errorf("%s in the guest: %w", source, ErrIsDirectory)
	case err != nil && (takeErr == nil || errors.Is(takeErr, err)):
		return fmt.Errorf("copy %s from the guest: %w", source, stderr.explain(err))
	case takeErr != nil:
		return fmt.Errorf("copy %s from the guest: %w", source, takeErr)
	}
	return nil
}

// meter counts what passes.
type meter struct {
	r      io.Reader
	sum    int64
	report func(int64)
}

func (m *meter) Read(b []byte) (int, error) {
	n, err := m.r.Read(b)
	m.sum += int64(n)
	if m.report != nil {
		m.report(m.sum)
	}
	return n, err
}

// Tail keeps the last few kilobytes of a program's output. The zero value is ready to use.
type Tail struct{ b clip.Tail }

func (t *Tail) Write(b []byte) (int, error) {
	t.b.Limit = 4096
	return t.b.Write(b)
}

// String returns what was kept, without control characters other than newlines.
func (t *Tail) String() string {
	lines := strings.Split(strings.TrimSpace(t.b.String()), "\n")
	for i := range lines {
		lines[i] = printable(lines[i])
	}
	return strings.Join(lines, "\n")
}

// LastLine returns the last line that is not blank, without control characters.
func (t *Tail) LastLine() string {
	text := strings.TrimSpace(t.b.String())
	return printable(text[strings.LastIndexByte(text, '\n')+1:])
}

// explain returns the program's message if there is one, else its status.
func (t *Tail) explain(err error) error {
	var exit *ExitError
	if words := strings.TrimSpace(t.b.String()); words != "" && errors.As(err, &exit) {
		return errors.New(words)
	}
	return err
}
