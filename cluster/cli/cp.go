package cli

import (
	"bufio"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/filecopy"
	"github.com/ciaocloud/ciao/internal/terminal"
)

func (s *session) cp() *cli.Command {
	var follow bool
	return &cli.Command{
		Name: "cp", ArgsUsage: "SOURCE DESTINATION", Usage: "Copy files to or from a container or process",
		UsageText: `  ciao cp shop.conf web-1:/etc/
  ciao cp db:/var/log ./logs
  tar c -C site . | ciao cp - web-1:/srv`,
		Description: `One of the two is INSTANCE:PATH, and the other is a local path, or - for a tar archive on standard
input or output. The source is copied into the destination if that is a directory, and otherwise
gets its name. DIRECTORY/. copies a directory's content. Files that are copied into an instance
belong to its user. Write ./NAME for a local file with a colon in its name.`,
		BashComplete: s.completeRemotePath,
		Flags: []cli.Flag{
			followLinkFlag(&follow),
			&cli.BoolFlag{Name: "recursive", Aliases: []string{"r", "R"}, Hidden: true}, // as cp and scp need it
		},
		Action: s.user(func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) error {
			return copyFiles(ctx, c, args, follow, streams)
		}),
	}
}

func followLinkFlag(into *bool) cli.Flag {
	return &cli.BoolFlag{Name: "follow-link", Aliases: []string{"L"}, Destination: into, Usage: "if the source is a symbolic link, copy its target"}
}

// copyFiles copies args[0] to args[1].
func copyFiles(ctx context.Context, c *client.Client, args []string, follow bool, streams terminal.Streams) error {
	from, source := splitRemote(args[0], runtime.GOOS)
	to, destination := splitRemote(args[1], runtime.GOOS)
	switch {
	case from == "" && to == "":
		return terminal.Usage("the source or the destination must be INSTANCE:PATH")
	case from != "" && to != "":
		return terminal.Usage("cannot copy between two instances; use `ciao cp A:PATH - | ciao cp - B:DIRECTORY`")
	case source == "" || destination == "":
		return terminal.Usage("a path is empty; write INSTANCE:/ for the root directory, or . for the current one")
	case from != "":
		files := client.Copy{Path: source, FollowLink: follow, Warnings: streams.Err}
		return instances.hint(ctx, c, from, download(ctx, c, from, files, destination, streams))
	}
	files := client.Copy{Path: destination, FollowLink: follow, Extract: source == "-", Warnings: streams.Err}
	return instances.hint(ctx, c, to, upload(ctx, c, source, to, files, streams))
}

// splitRemote splits INSTANCE:PATH. The instance is empty for a local path: one with a separator
// before its first colon, or on Windows with a drive letter.
func splitRemote(arg, system string) (instance, path string) {
	instance, path, found := strings.Cut(arg, ":")
	if !found || instance == "" || instance[0] == '.' || strings.ContainsAny(instance, `/\`) || system == "windows" && len(instance) == 1 {
		return "", arg
	}
	return instance, path
}

func (s *session) completeRemotePath(run *cli.Context) {
	s.offer(run, remotePaths{}, nil)
}

// remotePaths complete the part of INSTANCE:PATH before the path.
type remotePaths struct{ targets }

func (r remotePaths) names(ctx context.Context, c *client.Client) ([]string, error) {
	names, err := r.targets.names(ctx, c)
	return namesOf(names, func(name string) string { return name + ":/" }), err
}

func warnSkipped(streams terminal.Streams) func(string) {
	return func(name string) { fmt.Fprintf(streams.Err, "warning: skipped the special file %q\n", name) }
}

func download(ctx context.Context, c *client.Client, instance string, files client.Copy, destination string, streams terminal.Streams) error {
	if destination == "-" {
		if terminal.Interactive(streams.Out) {
			return terminal.Usage("- writes a tar archive, which a terminal cannot show; redirect the output, or pipe it to tar")
		}
		return c.CopyFrom(ctx, instance, files, streams.Out)
	}
	absolute, err := absolutePath(destination)
	if err != nil {
		return err
	}
	return piped(func(w io.Writer) error { return c.CopyFrom(ctx, instance, files, w) }, func(r io.Reader) error {
		tree, err := filecopy.Open(r, false, warnSkipped(streams))
		if err != nil {
			return err
		}
		name := filecopy.Name(files.Path) // not the name that the instance claims
		tree.Rename(name)
		if err := tree.Unpack(absolute); err != nil {
			return err
		}
		_, err = io.Copy(io.Discard, r) // the node's result follows the archive
		return err
	})
}

// absolutePath keeps what filepath.Abs would clean away, such as a trailing slash.
func absolutePath(name string) (string, error) {
	if runtime.GOOS != "windows" && !filepath.IsAbs(name) {
		directory, err := os.Getwd()
		return strings.TrimSuffix(directory, "/") + "/" + name, err
	}
	if runtime.GOOS != "windows" {
		return name, nil
	}
	absolute, err := filepath.Abs(name)
	if filecopy.WantsDirectory(filepath.ToSlash(name)) {
		absolute += `\`
	}
	return absolute, err
}

func upload(ctx context.Context, c *client.Client, source, instance string, files client.Copy, streams terminal.Streams) error {
	if source != "-" {
		return piped(func(w io.Writer) error { return filecopy.Pack(w, source, files.FollowLink, warnSkipped(streams)) }, func(r io.Reader) error {
			archive := bufio.NewReader(r)
			if _, err := archive.Peek(1); err != nil { // a missing source needs no request
				return err
			}
			return c.CopyTo(ctx, instance, files, archive)
		})
	}
	archive, err := interruptible(ctx, func() (io.Reader, error) {
		in := bufio.NewReader(streams.In)
		if magic, _ := in.Peek(2); string(magic) == "\x1f\x8b" {
			return gzip.NewReader(in)
		}
		return in, nil
	})
	if err != nil {
		return err
	}
	return c.CopyTo(ctx, instance, files, archive)
}

// piped connects a writer with a reader, and returns the error that came first.
func piped(write func(io.Writer) error, read func(io.Reader) error) error {
	r, w := io.Pipe()
	written := make(chan error, 1)
	go func() {
		err := write(w)
		written <- err
		w.CloseWithError(err)
	}()
	err := read(r)
	r.Close()
	select {
	case failure := <-written:
		if failure != nil && !errors.Is(failure, io.ErrClosedPipe) {
			return failure
		}
	default: // it ends at its next write
	}
	return err
}
