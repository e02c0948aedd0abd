package supply

import (
	"archive/tar"
	"cmp"
	"context"
	"io/fs"
	"slices"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/config/machine"
	"github.com/ciaocloud/ciao/cluster/deploy/compose"
)

// This file supports `compose watch`, which sends single files.

// Header describes a local file for a copy into a container. A file of a mounted folder gets the
// same owner and mode as in the folder's upload. A special file counts as absent.
func Header(path string, mounted bool) (*tar.Header, error) {
	m := machine.Local()
	h, err := headerOf(m, path)
	if h == nil {
		return nil, cmp.Or(err, fs.ErrNotExist)
	}
	if mounted || m.System() == "windows" {
		asMounted(h, m.System(), mounted)
	}
	if mounted {
		h.PAXRecords = map[string]string{"comment": "ciao: saved owner"} // see filecopy.HasSavedOwner
	}
	h.Format = tar.FormatPAX // reloaders must tell two saves within a second apart
	return h, nil
}

// CurrentVolumes names the volumes of watched folders that are known to have all local edits.
func CurrentVolumes(ctx context.Context, c *client.Client, project *compose.Project) (names []string) {
	s := Supply{machine: project.Machine, options: Options{Meter: noMeter{}}}
	for _, w := range project.Written {
		whole := func(watch compose.Watch) bool {
			return watch.Mounted && watch.Action == types.WatchActionSync && watch.Mounts[watch.Target] == w.Volume
		}
		v, err := c.Volume(ctx, w.Volume)
		if err != nil || v.Folder.Path != w.Folder.Path || !slices.ContainsFunc(project.Watches, whole) {
			continue
		}
		empty := !slices.ContainsFunc(project.Folders, func(f compose.Folder) bool { return f.Volume == w.Volume && !f.Empty })
		if _, sum, err := s.readWritten(ctx, w.Folder.Path); empty && v.Folder.Hash == "" || err == nil && sum == v.Folder.Hash {
			names = append(names, w.Volume)
		}
	}
	return names
}

// MarkCurrent records that volumes have received all edits of their folders. Errors are ignored:
// their only effect is that up keeps reporting a folder as changed.
func MarkCurrent(ctx context.Context, c *client.Client, project *compose.Project, names []string) {
	s := Supply{machine: project.Machine, options: Options{Meter: noMeter{}}}
	for _, name := range names {
		v, err := c.Volume(ctx, name)
		if err != nil {
			continue
		}
		folder := v.Folder
		if _, folder.Hash, err = s.readWritten(ctx, folder.Path); err == nil {
			_ = record(ctx, c, v, folder)
		}
	}
}
