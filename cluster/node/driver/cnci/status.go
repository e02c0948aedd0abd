package cnci

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/shim"
	"github.com/ciaocloud/ciao/internal/statefile"
)

// carrier is the directory of one CNCI:
//
//	carrier.json  generation and tenant; exists if and only if the CNCI was created
//	key.pem       private key      certificate.pem  chain
//	edition       edition of the agent that was started last
//
// It also has the files of the agent's shim.
type carrier struct {
	shim.Carrier
	edition string
}

type description struct {
	Generation uint64 `json:"generation"`
	Tenant     string `json:"tenant"`
	Namespace  string `json:"namespace"`

	Arguments []string `json:"arguments,omitempty"`
}

// describe reads carrier.json; fs.ErrNotExist means that nothing was created.
func (c carrier) describe() (description, error) {
	return statefile.ReadJSON[description](c.File("carrier.json"))
}

// status is the CNCI's status by its files.
func (c carrier) status() (driver.Status, error) {
	described, err := c.describe()
	if errors.Is(err, fs.ErrNotExist) {
		return driver.Status{ID: c.ID, Condition: driver.Absent}, nil
	}
	if err != nil {
		return driver.Status{}, err
	}
	status, state, err := c.Status(described.Generation)
	switch {
	case status.Condition == driver.Running && c.outdated():
		status.Condition, status.Interrupted = driver.Ended, !state.Asked
		status.Finished, status.Reason = status.Started, "the agent's program or cluster file has changed"
	case status.Condition == driver.Ended:
		c.ending(&status, state)
	}
	return status, err
}

// outdated says whether the agent that was started last has another edition than the driver.
func (c carrier) outdated() bool {
	if c.edition == "" {
		return false
	}
	started, err := os.ReadFile(c.File("edition"))
	return err != nil || string(started) != c.edition
}

// ending fills in how the agent ended. Without an exit code the agent's shim was killed too, or the
// machine went down.
func (c carrier) ending(status *driver.Status, state shim.State) {
	status.Interrupted = !state.Asked
	status.Finished = state.Begun
	if state.Code == nil {
		status.Reason = "the agent was killed"
		return
	}
	status.Finished, status.ExitCode = state.Ended, state.Code
	status.Reason = fmt.Sprintf("the agent ended with code %d", *state.Code)
	if last := c.LastLine(); status.Interrupted && last != "" {
		status.Reason += ": " + last
	}
}

// classed makes the launcher retry on this node when its disk is full, because a CNCI cannot move
// to another node by itself.
func (d *Driver) classed(err error) error {
	return driver.Classify(cluster.DiskFull(d.config.Instances, err))
}
