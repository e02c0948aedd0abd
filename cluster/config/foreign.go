package config

import (
	"errors"
	"fmt"
	"io"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/config/machine"
	"github.com/ciaocloud/ciao/cluster/internal/foreign"
	"github.com/ciaocloud/ciao/internal/yamlfile"
)

// Foreign reports whether any file was translated from the format of another system.
func (f *Files) Foreign() bool { return f.translated }

// translate adds a document of another system, or says which command reads it.
func (r *reading) translate(format foreign.Format, document yamlfile.Document) error {
	refuse := func(err error) error { return invalid(r.name, fmt.Errorf("%s: %w", document.Place(), err)) }
	var workloads []foreign.Workload
	var notes []string
	var err error
	switch {
	case r.Notify == nil, format == foreign.Caravela, format == foreign.Valsov && r.OnlyWorkloads:
		return refuse(format.Misplaced())
	case format == foreign.Valsov:
		workloads, notes, err = foreign.ValsovTasks(r.name, document)
	case !r.onDisk:
		return refuse(errors.New("this is " + string(format) + ", which is named after its file and refers to another; give its path instead"))
	default:
		workloads = make([]foreign.Workload, 1)
		workloads[0], notes, err = foreign.IntelWorkload(r.name, document, r.readCompanion)
	}
	if err != nil {
		return err
	}
	r.translated = true
	if len(workloads) > 0 && workloads[0].Spec.Kind == cluster.KindContainer {
		notes = append(notes, r.name+": if its node is evacuated, a container moves and loses its files, unless its image has a VOLUME")
	}
	for _, note := range notes {
		r.Notify(note)
	}
	for _, w := range workloads {
		in := part{r.name, w.Places, ""}
		r.addWorkload(Workload{Name: w.Name, Visibility: cluster.Private, Spec: w.Spec}, in)
		if format == foreign.Valsov {
			r.some(Instances{Name: w.Name, Workload: w.Name}, in)
		}
	}
	return nil
}

// readCompanion reads and records a file that a workload of Intel's ciao refers to.
func (r *reading) readCompanion(name string) ([]byte, error) {
	data, err := ReadFileOf(r.machine(), name)
	if path, failed := r.machine().Abs(name); err == nil && failed == nil {
		r.record.AddText(path, data)
	}
	return data, err
}

// ReadFile reads a file of at most [MaxFile] bytes.
func ReadFile(name string) ([]byte, error) { return ReadFileOf(machine.Local(), name) }

// ReadFileOf is [ReadFile] for any machine.
func ReadFileOf(m machine.Machine, name string) ([]byte, error) {
	file, err := m.Open(name)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	return ReadAll(name, file)
}

// ReadAll is [ReadFile] for a stream; name is used in messages.
func ReadAll(name string, r io.Reader) ([]byte, error) {
	return readAll(name, r, func(_ string, data []byte) ([]byte, error) { return data, nil })
}
