package bench

import (
	"bytes"
	"io"
	"os"
	"path/filepath"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/client/localcopy"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// oneFile copies one small file out of a backup of many, beside `restic dump` of the same backup.
func (d dataCluster) oneFile() {
	const name = "/123/12345"
	ctx, r := d.Context(), d.newRepositories()
	volumes, user := d.mounted(1)
	defer d.remove(user)
	d.fill(volumes[0], manyFiles, fileBytes)
	running := must(d.tenant.StartBackup(ctx, r.ours.ID, api.StartBackup{Volumes: []string{volumes[0].ID}}))(d)
	must(d.tenant.AwaitBackup(ctx, running))(d)
	backup := must(d.tenant.Backups(ctx))(d)[0]
	from, want := client.Stored{Kind: "backup", Ref: backup.ID}, must(os.ReadFile(onNode(volumes[0], "files")+name))(d)
	fetch := func(w io.Writer) error {
		return d.tenant.CopyFromStored(ctx, from, client.Copy{Path: "/volume0" + name}, w)
	}
	var took medians
	for d.Loop() {
		for range repeats {
			saved := filepath.Join(d.TempDir(), "file")
			d.cost(&took, "file", func() { require.NoError(d, localcopy.Save(fetch, name, saved, terminal.Streams{})) })
			if !bytes.Equal(must(os.ReadFile(saved))(d), want) {
				d.Fatal("the file has other content")
			}
			// Taking a lock would add a pause to the baseline.
			r.bare(&took, "dump", nil, "restic", "--repo", r.ours.Address, "--no-lock", "dump", backup.Parts[0].ID, "/files"+name)
		}
	}
	took.ratio("file-x", "file-s", "dump-s")
	took.ratio("file-cpu-x", "file-cpu-s", "dump-cpu-s")
	took.report(d.B)
	require.NoError(d, d.tenant.DeleteRepository(ctx, r.ours.ID))
}
