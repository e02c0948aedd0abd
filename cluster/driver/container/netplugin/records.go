package netplugin

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"

	"github.com/ciaocloud/ciao/internal/pidfd"
)

// The gate keeps its records in files, so that a new launcher can take over at any time. They need
// not outlast a reboot, because each start writes them again.

// Suffixes of an instance's records.
const (
	ticketSuffix = ".ticket"
	holderSuffix = ".holder"
)

// Ticket tells the gate which container gets which port.
type Ticket struct {
	Container string   `json:"container"` // the engine's id
	Endpoint  Endpoint `json:"endpoint"`
	// Loopback6 keeps ::1 even if the endpoint has no IPv6 address.
	Loopback6 bool `json:"loopback6,omitempty"`
}

// holder is the first process of a container that has its port.
type holder struct {
	Process pidfd.ID `json:"process"`
	Port    string   `json:"port"`  // the link's name outside the container
	Index   int      `json:"index"` // the link's index inside
}

// Expect prepares the gate for the start of an instance's container.
func (g Gate) Expect(instance string, ticket Ticket) error {
	return errors.Join(removeFile(g.record(instance, holderSuffix)), writeRecord(g.record(instance, ticketSuffix), ticket))
}

// Passed reports whether the instance's container has received its port since Expect.
func (g Gate) Passed(instance string) bool {
	_, err := os.Stat(g.record(instance, holderSuffix))
	return err == nil
}

// Forget removes the records of an instance.
func (g Gate) Forget(instance string) error {
	return errors.Join(removeFile(g.record(instance, ticketSuffix)), removeFile(g.record(instance, holderSuffix)))
}

// Remove removes the gate and its records, if a killed process left them.
func (g Gate) Remove() error {
	err := g.ForgetAll()
	g.unmount()
	return err
}

// ForgetAll removes the records of all instances.
func (g Gate) ForgetAll() (err error) {
	for _, name := range append(g.records(ticketSuffix), g.records(holderSuffix)...) {
		err = errors.Join(err, removeFile(name))
	}
	return err
}

func (g Gate) record(instance, suffix string) string {
	return filepath.Join(string(g), instance+suffix)
}

func (g Gate) records(suffix string) []string {
	names, _ := filepath.Glob(g.record("*", suffix)) // the pattern is well formed
	return names
}

// writeRecord need not be atomic: a partial record is unreadable, which counts as none.
func writeRecord(name string, record any) error {
	text, err := json.Marshal(record)
	if err != nil {
		return err
	}
	return os.WriteFile(name, text, 0o600)
}

func readRecord(name string, record any) error {
	text, err := os.ReadFile(name)
	if err != nil {
		return err
	}
	return json.Unmarshal(text, record)
}

func removeFile(name string) error {
	if err := os.Remove(name); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}
