package process

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/sys/user"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/subpath"
	"github.com/ciaocloud/ciao/internal/statefile"
)

// searchPath is where commands are looked up, unless the workload's environment says otherwise.
const searchPath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

// prepare makes the root directory and the volumes ready for an instance, and records it. It checks
// the command and its directory, because an error says more than a later exit code. before is the
// earlier description, if there is one. The process does not run.
func (d *Driver) prepare(ctx context.Context, c carrier, instance driver.Instance, before *description) (description, error) {
	described := description{Instance: instance, Layout: layout}
	spec := instance.Spec
	v := view{root: c.File("root"), shared: d.shared(spec)}
	var err error
	if before != nil && spec.Image != "" {
		described.TmpOnDisk = before.TmpOnDisk || before.Layout == 0
		if before.Layout == 0 {
			err = renewRun(ctx, c, described)
		}
	}
	unfilled := toFill(before)
	var configuration []driver.Volume
	if err == nil {
		configuration, err = configurationOf(c, instance)
	}
	if err == nil {
		// A volume that is about to be filled will have the files that it covers.
		present := slices.DeleteFunc(slices.Clone(instance.Volumes), func(v driver.Volume) bool { return unfilled(v) || subpath.Missing(v) })
		err = subpath.With(c.ID, present, func() error {
			return described.identify(v.with(sources(c.ID, present)).with(accountFiles(configuration)))
		})
	}
	if err == nil {
		err = subpath.Make(instance.Volumes, int(described.UID), int(described.GID))
	}
	if err == nil {
		err = subpath.With(c.ID, instance.Volumes, func() error { return d.arrange(ctx, v, &described, configuration, unfilled) })
	}
	if err != nil {
		return described, fmt.Errorf("instance %s: %w", instance.Name, err)
	}
	return described, statefile.WriteJSON(c.File("carrier.json"), described, false)
}

// arrange resolves the targets of all mounts, and checks the command in the resulting view.
func (d *Driver) arrange(ctx context.Context, v view, described *description, configuration []driver.Volume, unfilled func(driver.Volume) bool) (err error) {
	spec := described.Spec
	if spec.Image == "" {
		err = d.furnish(v, *described)
	}
	if err == nil {
		v, err = arrangeVolumes(ctx, v, *described, unfilled)
		described.Mounted = v.volumes
	}
	if err == nil {
		described.Bound, err = arrangeConfiguration(v, configuration)
		v = v.with(described.Bound)
	}
	if err == nil {
		err = v.directory(spec.Directory)
	}
	if err == nil {
		err = v.command(spec.Command[0], spec.Directory, cmp.Or(spec.Environment["PATH"], searchPath))
	}
	return err
}

// identify looks up the user in the process's own /etc/passwd and /etc/group.
func (d *description) identify(v view) error {
	found, err := user.GetExecUser(d.Spec.User, nil, v.accounts("/etc/passwd"), v.accounts("/etc/group"))
	if err != nil {
		return fmt.Errorf("%w: there is no user %s; use one of /etc/passwd, or a number", cluster.ErrInvalid, d.Spec.User)
	}
	for _, id := range append([]int{found.Uid, found.Gid}, found.Sgids...) {
		if id < 0 || id > math.MaxInt32 { // 2^32 would wrap around to root
			return fmt.Errorf("%w: user %s has the id %d, which is out of range; correct /etc/passwd or /etc/group", cluster.ErrInvalid, d.Spec.User, id)
		}
	}
	if found.Uid == 0 && !d.Spec.Privileged {
		return fmt.Errorf("%w: user %s is root; only a privileged process runs as root", cluster.ErrPermission, d.Spec.User)
	}
	d.UID, d.GID, d.Home = uint32(found.Uid), uint32(found.Gid), found.Home
	if _, numeric := strconv.Atoi(strings.SplitN(d.Spec.User, ":", 2)[0]); numeric == nil && found.Gid == 0 && found.Uid != 0 {
		d.GID = d.UID // for a number without an entry, the library would choose root's group
	}
	for _, group := range found.Sgids {
		d.Groups = append(d.Groups, uint32(group))
	}
	if _, info, err := v.find(d.Home); err != nil || !info.IsDir() {
		d.Home = "/"
	}
	return nil
}

// maxAccounts bounds how much of a file of users or groups is read into the launcher's memory.
const maxAccounts = 1 << 20

// accounts reads the beginning of a file of users or groups. A missing one is empty.
func (v view) accounts(name string) io.Reader {
	var content bytes.Buffer
	if file := v.open(name); file != nil {
		defer file.Close()
		if size, _ := content.ReadFrom(io.LimitReader(file, maxAccounts)); size == maxAccounts {
			content.Truncate(bytes.LastIndexByte(content.Bytes(), '\n') + 1) // half an id is another id
		}
	}
	return &content
}
