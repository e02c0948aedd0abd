// Package foreign translates the files of the three systems that ciao follows: workload files of
// Intel's ciao, the specs.json of valsov/orchestrator, and request files of CARAVELA.
//
// A format is recognised by its keys. Whatever is ignored or changed in a translation is reported
// in a note. The package does no I/O.
package foreign

import (
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/yamlfile"
)

// Format is a file format of another system. Its value describes it in a message.
type Format string

// The formats.
const (
	Intel    Format = "a workload file of Intel's ciao"
	Valsov   Format = "a task file of valsov/orchestrator"
	Caravela Format = "a request file of CARAVELA"
)

// Misplaced is the error for a file that was given to a command that does not read its format.
func (f Format) Misplaced() error {
	return fmt.Errorf("this is %s; use `%s`", f, map[Format]string{
		Intel:    "ciao create workload FILE",
		Valsov:   "ciao apply -f FILE",
		Caravela: "ciao edge run FILE",
	}[f])
}

// Recognize returns the format of a document, or "" if it is not foreign. No valid workload file
// or manifest of ciao is foreign.
func Recognize(document yamlfile.Document) Format {
	switch {
	case isValsov(document.Root()):
		return Valsov
	case isCaravela(document.Root()):
		return Caravela
	case slices.ContainsFunc([]string{"vm_type", "fw_type", "image_name", "image_id", "disks"}, document.Has) && !isOwn(document):
		return Intel
	}
	return ""
}

// isOwn reports whether a document has a key that only ciao's workload files and manifests have.
func isOwn(document yamlfile.Document) bool {
	return slices.ContainsFunc([]string{"kind", "workload", "workloads", "instances", "items"}, document.Has)
}

// keysOf returns the key nodes of a mapping, and none for any other node.
func keysOf(n *yaml.Node) (keys []*yaml.Node) {
	for i := 0; n.Kind == yaml.MappingNode && i < len(n.Content); i += 2 {
		keys = append(keys, n.Content[i])
	}
	return keys
}

// hasKey reports whether a mapping has a key, in any letter case.
func hasKey(n *yaml.Node, key string) bool {
	return slices.ContainsFunc(keysOf(n), func(k *yaml.Node) bool { return strings.EqualFold(k.Value, key) })
}

// Workload is a translated workload. Its spec is valid and has its defaults.
type Workload struct {
	Name string
	Spec cluster.WorkloadSpec
	// Places maps the paths of ciao's workload file, such as requirements.vcpus, to the positions
	// that they were translated from.
	Places yamlfile.Places
}
