package agent

import (
	"encoding/json"
	"strings"

	"github.com/pelletier/go-toml/v2"

	"github.com/ciaocloud/ciao/internal/lazyregexp"
	"github.com/ciaocloud/ciao/internal/textfile"
)

// A settingsFile describes one of the agent's own configuration files.
type settingsFile struct {
	// Keep lists the keys, such as ui.theme, that are taken from the user's file. It is an
	// allow-list, since other keys can hold credentials or name programs of the host.
	Keep []string `yaml:"keep" single:"true"`
	// Set is a text in the file's format. Its values override the user's.
	Set string `yaml:"set" want:"a text in the file's own format, written as a block after |"`
}

// merge returns the content for the guest, or nil if there is nothing to write.
func (s settingsFile) merge(f format, own map[string]any, fields *strings.Replacer) ([]byte, error) {
	set, err := f.parse([]byte(s.Set))
	if err != nil {
		return nil, err
	}
	merged := map[string]any{}
	for _, path := range s.Keep {
		overlay(merged, pick(own, path))
	}
	overlay(merged, expand(set, fields).(map[string]any))
	if len(merged) == 0 {
		return nil, nil
	}
	return f.marshal(merged)
}

// pick returns an object with only the value at a dotted path, or nil.
func pick(from map[string]any, path string) map[string]any {
	key, rest, nested := strings.Cut(path, ".")
	if child, _ := from[key].(map[string]any); nested {
		if found := pick(child, rest); found != nil {
			return map[string]any{key: found}
		}
	} else if from[key] != nil {
		return map[string]any{key: from[key]}
	}
	return nil
}

// overlay merges objects, and replaces all other values.
func overlay(onto, from map[string]any) {
	for key, value := range from {
		old, _ := onto[key].(map[string]any)
		if child, ok := value.(map[string]any); ok && old != nil {
			overlay(old, child)
		} else {
			onto[key] = value
		}
	}
}

// expand replaces the fields in all keys and strings. It works on parsed values, so a path needs no
// quoting.
func expand(value any, fields *strings.Replacer) any {
	switch value := value.(type) {
	case string:
		return fields.Replace(value)
	case []any:
		for i := range value {
			value[i] = expand(value[i], fields)
		}
	case map[string]any:
		expanded := map[string]any{}
		for key, child := range value {
			expanded[fields.Replace(key)] = expand(child, fields)
		}
		return expanded
	}
	return value
}

// A format is the syntax of a settings file.
type format struct {
	name      string
	unmarshal func([]byte, any) error
	marshal   func(any) ([]byte, error)
}

var (
	jsonFormat = format{"JSON", unmarshalJSON, func(v any) ([]byte, error) { return json.MarshalIndent(v, "", "  ") }}

	// formats is indexed by the extension of a file's name.
	formats = map[string]format{".json": jsonFormat, ".jsonc": jsonFormat, ".toml": {"TOML", toml.Unmarshal, toml.Marshal}}
)

// parse reads an object. An empty text is an empty object.
func (f format) parse(data []byte) (object map[string]any, err error) {
	text, err := textfile.Decode(data)
	if err != nil || strings.TrimSpace(text) == "" {
		return nil, err
	}
	if err := f.unmarshal([]byte(text), &object); err != nil {
		return nil, err
	}
	return object, nil
}

const jsonString = `("(?:[^"\\]|\\.)*")`

var (
	jsonComment   = lazyregexp.New(jsonString + `|//.*|/\*(?s:.*?)\*/`)
	trailingComma = lazyregexp.New(jsonString + `|,(\s*[\]}])`)
)

// unmarshalJSON accepts comments and trailing commas, as several agents do.
func unmarshalJSON(data []byte, into any) error {
	// Each pattern also matches strings, so that their content stays as it is.
	return json.Unmarshal([]byte(trailingComma.ReplaceAllString(jsonComment.ReplaceAllString(string(data), "$1 "), "$1$2")), into)
}
