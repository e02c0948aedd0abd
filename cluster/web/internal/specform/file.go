package specform

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// privateFields are the fields whose text live.js keeps out of a stream's address. Each has a key
// of the file, and a placeholder that ciao refuses, so that pasting cannot create a different
// workload.
var privateFields = []struct{ name, key, placeholder, example string }{
	{"command", "command", "FILL-IN", "[program, argument]"},
	{variablesField, "environment", "FILL-IN", "{KEY: value}"},
	{"health-command", "health", "FILL-IN", "{command: [program, argument]}"},
	{"user-data", "cloud_init", "[FILL-IN]", "a block of text"},
	{"public-keys", "ssh_keys", "[FILL-IN]", "a list of public keys"},
}

// File writes a workload as YAML, for the command below a form. Each value is JSON, and so stays on
// one line. withheld names the private fields that have text.
func File(w api.CreateWorkload, withheld []string) string {
	var object bytes.Buffer
	encoder := json.NewEncoder(&object)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(w) // its types always encode, and what was encoded always decodes
	members := json.NewDecoder(&object)
	_, _ = members.Token()
	var lines []string
	for members.More() {
		key, _ := members.Token()
		var value json.RawMessage
		_ = members.Decode(&value)
		lines = append(lines, fmt.Sprintf("%s: %s", key, value))
	}
	for _, field := range privateFields {
		if !slices.Contains(withheld, field.name) {
			continue
		}
		line := fmt.Sprintf("%s: %s  # it may hold secrets; write it as %s", field.key, field.placeholder, field.example)
		if i := slices.IndexFunc(lines, func(l string) bool { return strings.HasPrefix(l, field.key+": ") }); i >= 0 {
			line += ", and include " + strings.TrimPrefix(lines[i], field.key+": ") // what other fields have set
			lines = slices.Delete(lines, i, i+1)
		}
		lines = append(lines, line)
	}
	return terminal.Escape(strings.Join(lines, "\n") + "\n")
}
