package cli

import (
	"bytes"
	"io"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/compose"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/internal/filekind"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// readFiles adds the named files in order; - is standard input.
func readFiles(files *config.Files, names []string, in io.Reader) (err error) {
	for _, name := range names {
		if name == "-" {
			err = files.Read(terminal.FileTitle(name), in)
		} else {
			err = files.Load(name)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// peekCompose reports whether a file is a Compose file, and leaves it to be read again.
func peekCompose(name string, in *io.Reader) (bool, error) {
	if name == "-" {
		data, err := config.ReadAll(terminal.FileTitle(name), *in)
		*in = bytes.NewReader(data)
		return compose.IsCompose(data), err
	}
	if info, err := filekind.Stat(name); err != nil || !info.Mode().IsRegular() {
		return false, nil // a pipe can be read only once
	}
	data, err := config.ReadFile(name)
	return compose.IsCompose(data), err
}

func notes(stderr io.Writer) func(note string) { return terminal.Notes(stderr) }

// printManifest prints a manifest that `ciao apply` reads back, as JSON if format says so and
// otherwise as YAML.
func printManifest(w io.Writer, format string, manifest config.Manifest) error {
	type instances struct {
		Name     string            `json:"name"`
		Workload string            `json:"workload"`
		Count    int               `json:"count"`
		Labels   map[string]string `json:"labels,omitempty"`
	}
	type service struct {
		Name      string               `json:"name"`
		Workload  string               `json:"workload"`
		Count     *int                 `json:"count,omitempty"`
		Labels    map[string]string    `json:"labels,omitempty"`
		Update    cluster.UpdatePolicy `json:"update,omitzero"`
		OnLost    cluster.LostPolicy   `json:"on_lost,omitempty"`
		Aliases   []string             `json:"aliases,omitempty"`
		DependsOn []cluster.Dependency `json:"depends_on,omitempty"`
		Project   string               `json:"-"` // the manifest's name
	}
	type volume struct {
		Name        string `json:"name"`
		SizeMiB     int64  `json:"size_mib,omitempty"`
		Image       string `json:"image,omitempty"`
		From        string `json:"from,omitempty"`
		Part        string `json:"part,omitempty"`
		AnyProject  bool   `json:"any_project,omitempty"`
		Backup      *bool  `json:"backup,omitempty"`
		DefaultSize bool   `json:"-"`
	}
	file := struct {
		Name      string               `json:"name,omitempty"`
		Volumes   []volume             `json:"volumes,omitempty"`
		Workloads []api.CreateWorkload `json:"workloads"`
		Instances []instances          `json:"instances,omitempty"`
		Services  []service            `json:"services,omitempty"`
	}{Name: manifest.Name}
	for _, v := range manifest.Volumes {
		file.Volumes = append(file.Volumes, volume(v))
	}
	for _, s := range manifest.Services {
		file.Services = append(file.Services, service(s))
	}
	for _, w := range manifest.Workloads {
		file.Workloads = append(file.Workloads, api.NewWorkload(w.Name, w.Visibility, w.Spec))
	}
	for _, i := range manifest.Instances {
		file.Instances = append(file.Instances, instances(i))
	}
	if format != "json" {
		format = "yaml"
	}
	return terminal.Show(w, terminal.Output{Format: format}, file, nil)
}
