package netplugin

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"

	"github.com/ciaocloud/ciao/internal/pidfd"
)

// The hook keeps its records in files, so that a new launcher can take over at any time. They need
// not outlast a reboot, because each start writes them again.

// Suffixes of an instance's records.
const (
	ticketSuffix = ".ticket"
	holderSuffix = ".holder"
)

// Ticket tells the hook which container gets which port.
type Ticket struct {
	Container string   `json:"container"` // the engine's id
	Endpoint  Endpoint `json:"endpoint"`
	// Loopback6 keeps ::1 even if the endpoint has no IPv6 address.
	Loopback6 bool `json:"loopback6,omitempty"`
	// DockerDNS makes the gateway's DNS server answer at [DockerResolver], too.
	DockerDNS bool `json:"docker_dns,omitempty"`
}

// holder is the first process of a container that has its port.
type holder struct {
	Process pidfd.ID `json:"process"`
	Port    string   `json:"port"`  // the link's name outside the container
	Index   int      `json:"index"` // the link's index inside
}

// Expect prepares the hook for the start of an instance's container.
func (h Hook) Expect(instance string, ticket Ticket) error {
	return errors.Join(removeFile(h.record(instance, holderSuffix)), writeRecord(h.record(instance, ticketSuffix), ticket))
}

// Passed reports whether the instance's container has received its port since Expect.
func (h Hook) Passed(instance string) bool {
	_, err := os.Stat(h.record(instance, holderSuffix))
	return err == nil
}

// Forget removes the records of an instance.
func (h Hook) Forget(instance string) error {
	return errors.Join(removeFile(h.record(instance, ticketSuffix)), removeFile(h.record(instance, holderSuffix)))
}

// Remove removes the hook and its records, if a killed process left them.
func (h Hook) Remove() error {
	err := h.ForgetAll()
	h.unlink()
	return err
}

// ForgetAll removes the records of all instances.
func (h Hook) ForgetAll() (err error) {
	for _, name := range append(h.records(ticketSuffix), h.records(holderSuffix)...) {
		err = errors.Join(err, removeFile(name))
	}
	return err
}

func (h Hook) record(instance, suffix string) string {
	return filepath.Join(string(h), instance+suffix)
}

func (h Hook) records(suffix string) []string {
	names, _ := filepath.Glob(h.record("*", suffix)) // the pattern is well formed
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
