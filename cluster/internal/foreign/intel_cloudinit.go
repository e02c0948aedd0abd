package foreign

import (
	"bytes"
	"errors"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
	"github.com/ciaocloud/ciao/internal/textfile"
	"github.com/ciaocloud/ciao/internal/yamlfile"
)

// Intel's ciao needs document markers around user data. cloud-init needs #cloud-config first.
var (
	documentStart = lazyregexp.New(`\A\s*---[ \t]*\n\s*`)
	documentEnd   = lazyregexp.New(`(?m)^\.\.\.\s*\z`)
)

// intelCloudInit reads the file that cloud_init names: a VM's user data, or a container's command.
func (t *translation) intelCloudInit(file, name string, read func(string) ([]byte, error), spec *cluster.WorkloadSpec) {
	if name == "" {
		return
	}
	if strings.Contains(name, "\n") {
		t.fail("cloud_init", "must be the name of a file; move this text into one")
		return
	}
	data, err := t.readCompanion(file, name, read)
	if errors.Is(err, fs.ErrNotExist) {
		t.fail("cloud_init", "the file %q does not exist; put it beside this one, or correct the path", name)
		return
	}
	var text string
	if err == nil {
		text, err = textfile.Decode(data)
	}
	if err == nil && strings.TrimSpace(text) == "" {
		err = errors.New("the file is empty; fill it in, or remove cloud_init")
	}
	if err == nil && spec.Kind == cluster.KindContainer {
		spec.Command, err = t.intelCommand(name, text)
	} else {
		spec.CloudInit = documentEnd.ReplaceAllString(documentStart.ReplaceAllString(text, ""), "")
	}
	if err != nil {
		t.fail("cloud_init", "%q: %v", name, err)
	}
}

// readCompanion looks for a file beside the workload file, and then in the working directory,
// which is the only place where Intel's ciao looks.
func (t *translation) readCompanion(file, name string, read func(string) ([]byte, error)) ([]byte, error) {
	beside := filepath.Join(filepath.Dir(file), name)
	if filepath.IsAbs(name) || beside == filepath.Clean(name) {
		return read(name)
	}
	data, err := read(beside)
	if errors.Is(err, fs.ErrNotExist) {
		return read(name)
	}
	if other, failed := read(name); err == nil && failed == nil && !bytes.Equal(data, other) {
		t.note("cloud_init", "reads %q, not the different file of that name in the working directory", beside)
	}
	return data, err
}

// intelCommand returns the first runcmd of a container's user data, or nil if it has none.
func (t *translation) intelCommand(name, text string) ([]string, error) {
	documents, err := yamlfile.Parse(text)
	if err != nil || len(documents) == 0 {
		return nil, err
	}
	if len(documents) > 1 {
		t.note("cloud_init", "%q: ignored: everything from %s on; a container uses only the first document", name, documents[1].Place())
	}
	value, places, err := documents[0].Values()
	if err != nil {
		return nil, err
	}
	userData, ok := value.(*yamlfile.Object)
	if !ok {
		return nil, errors.New("must be a cloud-config, such as runcmd: [[httpd, -f]]")
	}
	for _, key := range userData.Keys {
		if key != "runcmd" {
			t.note("cloud_init", "%q: %s: ignored: %.100q; a container uses only runcmd", name, places[key], key)
		}
	}
	commands, ok := userData.Values["runcmd"].([]any)
	if !ok && userData.Values["runcmd"] != nil {
		commands = []any{userData.Values["runcmd"]}
	}
	if len(commands) == 0 {
		return nil, nil
	}
	if len(commands) > 1 {
		t.note("cloud_init", "%q: %s: ignored: the commands from here on; a container runs only the first runcmd", name, places["runcmd[1]"])
	}
	words, ok := commands[0].([]any)
	if !ok { // as in cloud-init
		words = []any{"/bin/sh", "-c", commands[0]}
		t.note("cloud_init", "%q: %s: the runcmd is text, so /bin/sh runs it", name, places["runcmd"])
	}
	command := make([]string, len(words))
	for i, word := range words {
		switch word := word.(type) {
		case string:
			command[i] = word
		case yamlfile.Plain:
			command[i] = word.Text
		default:
			return nil, yamlfile.Problems{{Place: places["runcmd"], Path: "runcmd", Text: "each word of a command must be text; put quotes around those that are empty or have a colon or brackets"}}
		}
	}
	return command, nil
}
