package workload

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/ciaocloud/ciao/internal/yamlfile"
)

// cloudConfig is a cloud-config with the order of its keys and the place of each.
type cloudConfig struct {
	keys   []string
	values map[string]any // nil, bool, int64, uint64, float64, string, []any or *object
	at     map[string]Position
	jinja  bool     // cloud-init renders it as a Jinja template
	twice  Problems // keys that are given twice, of which the last counts
}

// object is a map that keeps its order.
type object struct {
	keys   []string
	values map[string]any
}

func (o *object) set(key string, value any) {
	if _, ok := o.values[key]; !ok {
		o.keys = append(o.keys, key)
	}
	o.values[key] = value
}

// MarshalJSON writes the keys in their order.
func (o *object) MarshalJSON() ([]byte, error) {
	var b bytes.Buffer
	b.WriteByte('{')
	for i, key := range o.keys {
		if i > 0 {
			b.WriteByte(',')
		}
		name, err := plainJSON(key)
		if err != nil {
			return nil, err
		}
		value, err := plainJSON(o.values[key])
		if err != nil {
			return nil, err
		}
		b.Write(name)
		b.WriteByte(':')
		b.Write(value)
	}
	b.WriteByte('}')
	return b.Bytes(), nil
}

// plainJSON leaves <, > and & as they are: people read the result.
func plainJSON(v any) ([]byte, error) {
	var b bytes.Buffer
	enc := json.NewEncoder(&b)
	enc.SetEscapeHTML(false)
	err := enc.Encode(v)
	return bytes.TrimSuffix(b.Bytes(), []byte("\n")), err
}

// parseCloudConfig reads an expanded cloud-config. It checks the types that would otherwise make
// cloud-init fail in the guest.
func parseCloudConfig(doc rendered) (*cloudConfig, error) {
	config := &cloudConfig{values: map[string]any{}, at: map[string]Position{}}
	body, err := parseYAML(doc)
	if err != nil || body == nil {
		return config, err
	}
	values, places, err := body.Values()
	twice, problems := doc.problems(err)
	if len(problems) > 0 {
		return nil, problems
	}
	config.twice = twice
	top, ok := values.(*yamlfile.Object)
	if !ok {
		return nil, Problems{{doc.place(body.Place()), "", "a cloud-config must be a map with keys such as runcmd and users, not " + typeOf(plain(values, false))}}
	}
	config.at = doc.origins(places)
	all := plain(top, false).(*object)
	config.keys, config.values = all.keys, all.values
	return config, check(config)
}

// texts are the keys of a cloud-config, at its top or below, behind which everything is text,
// whatever it looks like: the version 1.10 of a package, the name 007, the word yes of a command.
var texts = []string{
	"runcmd", "bootcmd", "packages", "hostname", "fqdn", "timezone", "final_message", "ssh_authorized_keys",
	"name", "gecos", "password", "passwd", "plain_text_passwd", "hashed_passwd", "path", "content", "owner", "keyid",
}

// plain turns a document into what can be written as JSON.
func plain(v any, text bool) any {
	switch v := v.(type) {
	case yamlfile.Plain:
		if text {
			return v.Text
		}
		return v.Value
	case []byte:
		return binaryMark + base64.StdEncoding.EncodeToString(v)
	case []any:
		items := make([]any, len(v))
		for i, item := range v {
			items[i] = plain(item, text)
		}
		return items
	case *yamlfile.Object:
		o := &object{values: map[string]any{}}
		for _, key := range v.Keys {
			value := v.Values[key]
			if p, ok := value.(yamlfile.Plain); ok && p.Value == nil {
				value = nil // in a list it may be a word, and here it says that there is no value
			}
			o.set(key, plain(value, text || slices.Contains(texts, key)))
		}
		return o
	}
	return v
}

// encode writes user-data. JSON is YAML in which no word can be taken for a truth value, a date or
// a number, whatever version of YAML the guest speaks.
func (c *cloudConfig) encode() ([]byte, error) {
	var b bytes.Buffer
	enc := json.NewEncoder(&b)
	enc.SetEscapeHTML(false)
	enc.SetIndent("", "  ")
	if err := enc.Encode(c.object()); err != nil {
		return nil, fmt.Errorf("encode the cloud-config: %w", err)
	}
	return unmarked(c.jinja, b.Bytes()), nil
}

// object is what the config says.
func (c *cloudConfig) object() *object {
	all := &object{values: map[string]any{}}
	for _, key := range c.keys {
		if v := c.values[key]; v != nil {
			all.set(key, v)
		}
	}
	return all
}
