package cli

import (
	"cmp"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/google/renameio/v2"
	"github.com/urfave/cli/v2"
	"golang.org/x/term"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/cache"
	"github.com/ciaocloud/ciao/ccloudvm/create"
	"github.com/ciaocloud/ciao/ccloudvm/image"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/ccloudvm/project"
	"github.com/ciaocloud/ciao/internal/terminal"
)

func (c *command) cache() *cli.Command {
	return &cli.Command{
		Name: "cache", Usage: "Carry cached images, set-ups and dependencies to another machine", Category: keeping,
		UsageText: "  ccloudvm cache export app.tar.zst\n  ccloudvm cache import app.tar.zst",
		Subcommands: []*cli.Command{{
			Name: "export", ArgsUsage: "FILE [WORKLOAD…]", Usage: "Write what this project or some workloads need to an archive",
			UsageText: "  ccloudvm cache export app.tar.zst\n  ccloudvm cache export debian.tar.zst debian-12",
			Description: `The archive has the layer that each last used, and its image. With --copy, that includes the source
code. A layer that may contain a password or a value of -e is left out. FILE - is standard output.`,
			Action: c.with(c.exportCache),
		}, {
			Name: "import", ArgsUsage: "FILE", Usage: "Add an archive to the cache",
			UsageText: "  ccloudvm cache import app.tar.zst",
			Description: `Import a project's archive in its checkout. FILE - is standard input. Later VMs run the archive's
software with your mounts, so import only archives that you trust.`,
			Action: c.with(c.importCache),
		}},
	}
}

func consumers(m *instance.Manager, workloads []string) (list []cache.Consumer, err error) {
	for _, name := range workloads {
		missing := "nothing is cached for the workload " + name + ": make a VM of it first, and name the archive before the workload"
		if _, absent := m.Record(name); absent == nil {
			missing = name + " is a VM, and an export takes workloads: name the VM's workload, or run this in its project without a name"
		}
		list = append(list, cache.Consumer{Name: create.Consumer(m, name), Missing: missing})
	}
	if len(list) > 0 {
		return list, nil
	}
	p, err := project.FindOrDetect(m)
	if err != nil || p == nil {
		return nil, cmp.Or(err, terminal.Usage("outside a project, name a workload, as in: ccloudvm cache export FILE %s", standard))
	}
	return []cache.Consumer{{Name: p.Consumer(), Missing: "nothing is cached for the project in " + p.Dir + ": run `ccloudvm run --rm -- true` first"}}, nil
}

func (c *command) exportCache(run *cli.Context, m *instance.Manager) error {
	path := run.Args().First()
	wanted, err := consumers(m, run.Args().Tail())
	if err != nil {
		return err
	}
	images, err := image.Open("")
	if err != nil {
		return err
	}
	export, err := cache.Prepare(run.Context, m.Disks(), images, wanted)
	if err != nil {
		return err
	}
	defer export.Close()
	write := func(to io.Writer) error { return export.Write(run.Context, to) }
	switch out, _ := c.streams.Out.(*os.File); {
	case path != "-":
		err = replaceArchive(absolute(path), write)
	case out != nil && term.IsTerminal(int(out.Fd())):
		err = terminal.Usage("an archive is not written to a terminal: name a file, or redirect the output")
	default:
		err = write(c.streams.Out)
	}
	if _, failed := errors.AsType[*fs.PathError](err); failed {
		return ccloudvm.HostError("cannot write the archive", err)
	} else if err == nil {
		c.sayTransfer("exported", export.Result)
	}
	return err
}

// replaceArchive writes a file atomically. It replaces only another archive.
func replaceArchive(path string, write func(io.Writer) error) error {
	if info, err := os.Stat(path); err == nil && !(info.Mode().IsRegular() && (info.Size() == 0 || isArchive(path))) {
		return &ccloudvm.Error{Class: ccloudvm.ErrExists, Text: path + " exists, and is not a cache archive: name another file"}
	}
	if _, err := os.Stat(filepath.Dir(path)); err != nil {
		return terminal.Usage("%s: create that directory, or name another file", err)
	}
	file, err := renameio.NewPendingFile(path, renameio.WithTempDir(filepath.Dir(path)), renameio.WithPermissions(0o600), renameio.WithExistingPermissions())
	if err != nil {
		return err
	}
	defer file.Cleanup()
	if err := write(file); err != nil {
		return err
	}
	return file.CloseAtomicallyReplace()
}

func isArchive(path string) bool {
	file, err := os.Open(path)
	if err != nil {
		return false
	}
	defer file.Close()
	return cache.IsArchive(file)
}

func (c *command) importCache(run *cli.Context, m *instance.Manager) (err error) {
	from := c.streams.In
	if path := run.Args().First(); path != "-" {
		file, err := os.Open(absolute(path))
		if err != nil {
			return &ccloudvm.Error{Class: ccloudvm.ErrNotFound, Text: err.Error(), Cause: err}
		}
		defer file.Close()
		from = file
	}
	importer := cache.Importer{Disks: m.Disks(), User: m.Caller.GuestUser()}
	if importer.Images, err = image.Open(""); err != nil {
		return err
	}
	if p, _ := project.FindOrDetect(m); p != nil { // the result says if a project is needed
		importer.Repository = p.Repository()
	}
	result, err := importer.Import(run.Context, from)
	if err == nil {
		c.sayTransfer("imported", result)
	}
	return err
}

func (c *command) sayTransfer(verb string, r cache.Result) {
	for _, item := range r.Contents {
		c.say("%s the %s", verb, terminal.Printable(item))
	}
	for _, note := range r.Notes {
		c.say("warning: %s", terminal.Printable(note))
	}
}
