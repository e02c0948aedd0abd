package cluster

import "strings"

// Bounds of labels; texts are measured in bytes.
const (
	MaxLabels     = 64
	MaxLabelKey   = 63
	MaxLabelValue = 255
)

// Labels of the services of a Compose project, and of their instances. The first distinguishes them
// from the services of a manifest with the same name; the second distinguishes directories with the
// same base name.
const (
	ComposeProjectLabel   = "compose.project"
	ComposeDirectoryLabel = "compose.directory"
)

// ComposeOneOffLabel names the service of a container that `ciao compose run` has created.
const ComposeOneOffLabel = "compose.one-off"

// ReservedLabel reports whether ciao finds instances by the label: those of Compose projects, and
// the guests of an edge host. Such a label cannot be changed after the instance's creation.
func ReservedLabel(key string) bool {
	return strings.HasPrefix(key, "compose.") || strings.HasPrefix(key, "edge.")
}

// AddLabels adds a problem for each label beyond the bounds. path is where the document has the
// labels.
func (p *Problems) AddLabels(path string, labels map[string]string) {
	p.AddIf(len(labels) > MaxLabels, path, "must be at most %d", MaxLabels)
	for key, value := range labels {
		p.AddIf(!validLabel(key, value), path+"."+key, "must have a key of 1 to %d bytes and a value of at most %d", MaxLabelKey, MaxLabelValue)
	}
}

// BoundedLabels copies the labels without those beyond the bounds; nil if there are too many. It
// keeps another machine's labels from filling the store.
func BoundedLabels(labels map[string]string) map[string]string {
	if len(labels) == 0 || len(labels) > MaxLabels {
		return nil
	}
	kept := make(map[string]string, len(labels))
	for key, value := range labels {
		if validLabel(key, value) {
			kept[key] = value
		}
	}
	return kept
}

// Labelled says whether labels include all wanted ones.
func Labelled(labels, wanted map[string]string) bool {
	for key, value := range wanted {
		if have, found := labels[key]; !found || have != value {
			return false
		}
	}
	return true
}

func validLabel(key, value string) bool {
	return key != "" && len(key) <= MaxLabelKey && len(value) <= MaxLabelValue
}
