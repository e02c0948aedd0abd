package yamlfile

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"
)

// Remove deletes keys, given as paths such as a.b, and the mappings that this leaves empty. The
// rest keeps its comments. A text without those keys is returned unchanged.
func Remove(text string, paths ...string) (string, error) {
	if strings.TrimSpace(text) == "" {
		return text, nil
	}
	hidden, restore := hideWide([]byte(text))
	var document yaml.Node
	if err := yaml.Load(hidden, &document); err != nil {
		return "", err
	}
	root := &document
	if document.Kind == yaml.DocumentNode && len(document.Content) == 1 {
		root = document.Content[0]
	}
	removed := false
	for _, path := range paths {
		removed = remove(root, path) || removed
	}
	if !removed {
		return text, nil
	}
	rest, err := yaml.Dump(root, yaml.WithLineWidth(-1), yaml.WithQuotePreference(yaml.QuoteDouble))
	return restore.Replace(string(rest)), err
}

func remove(mapping *yaml.Node, path string) bool {
	key, below, nested := strings.Cut(path, ".")
	at := valueOf(mapping, key)
	if mapping.Kind != yaml.MappingNode || at < 0 || nested && !remove(mapping.Content[at], below) {
		return false
	}
	if !nested || len(mapping.Content[at].Content) == 0 {
		mapping.Content = slices.Delete(mapping.Content, at-1, at+1)
	}
	return true
}

// Set is like Merge, but takes values by paths such as a.b. It merges them in the order of the
// paths.
func Set(text string, values map[string]any) (string, error) {
	for _, path := range slices.Sorted(maps.Keys(values)) {
		value := values[path]
		for _, key := range slices.Backward(strings.Split(path, ".")) {
			value = map[string]any{key: value}
		}
		data, err := json.Marshal(value)
		if err == nil {
			text, err = Merge(text, data)
		}
		if err != nil {
			return "", err
		}
	}
	return text, nil
}
