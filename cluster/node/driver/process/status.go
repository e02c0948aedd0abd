package process

import (
	"errors"
	"io/fs"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/cgroup"
	"github.com/ciaocloud/ciao/cluster/node/driver/shim"
	"github.com/ciaocloud/ciao/internal/statefile"
)

// carrier is the directory of one process:
//
//	carrier.json  the instance; exists if and only if it was created
//	root          its root directory
//	config.json   the runtime's configuration, written at every start (OCI runtime specification, config.md)
//	resources.json  the limits of the last resize, for the runtime
//	state         the runtime's state
//	up            written by the runtime when the process runs
//	runtime.log   the runtime's log
//
// It also has the files of the process's shim.
type carrier struct{ shim.Carrier }

// description is the created instance, with what Create found out about its user.
type description struct {
	driver.Instance
	UID    uint32   `json:"uid"`
	GID    uint32   `json:"gid"`
	Groups []uint32 `json:"groups,omitempty"`
	Home   string   `json:"home"`
	// Mounted are the volumes in mount order, with the links in their targets resolved.
	Mounted []driver.Volume `json:"mounted,omitempty"`
	// Bound are the workload's files and secrets, likewise.
	Bound  []driver.Volume `json:"bound,omitempty"`
	Layout int             `json:"layout,omitempty"`
	// TmpOnDisk keeps what a process with an image stored in /tmp under layout 0.
	TmpOnDisk bool `json:"tmp_on_disk,omitempty"`
}

// layout is the version of how a root directory is prepared. Under 0, an image's /run and /tmp were
// on disk, and volumes were mounted in the order of the workload.
const layout = 1

// mounted are the volumes as the process has them.
func (d description) mounted() []driver.Volume {
	if d.Layout == 0 {
		return d.Volumes
	}
	return d.Mounted
}

func (d *Driver) carrier(id string) carrier { return carrier{d.Carrier(id)} }

// describe reads carrier.json; fs.ErrNotExist means that nothing was created.
func (c carrier) describe() (description, error) {
	return statefile.ReadJSON[description](c.File("carrier.json"))
}

// missing says whether a file does not exist.
func missing(err error) bool { return errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENOTDIR) }

func (d *Driver) status(c carrier) (driver.Status, error) {
	described, err := c.describe()
	if missing(err) {
		return driver.Status{ID: c.ID, Condition: driver.Absent}, nil
	}
	if err != nil {
		return driver.Status{}, err
	}
	status, state, err := c.Status(described.Generation)
	if status.Condition == driver.Ended {
		d.ending(c, &status, state)
	}
	return status, err
}

// ending fills in how the process ended. Without an exit code the shim was killed too, or the
// machine went down. Without the file "up" the process never ran.
func (d *Driver) ending(c carrier, status *driver.Status, state shim.State) {
	status.Finished = state.Begun
	if state.Code == nil || !c.Has("up") {
		status.Interrupted = !state.Asked
		status.Reason = "its shim was killed, or the machine went down"
		return
	}
	status.Finished, status.ExitCode = state.Ended, state.Code
	if state.Down && !state.Asked {
		status.Interrupted, status.Reason = true, "the machine shut down"
		return
	}
	oomKill := !state.Asked && cgroup.OutOfMemory(cgroup.Root, d.Group(c.ID))
	status.Reason = driver.ExitReason(*state.Code, oomKill)
	if !oomKill && (*state.Code == 126 || *state.Code == 127) { // the shell's message says more
		status.Reason += ": " + c.LastLine()
	}
}
