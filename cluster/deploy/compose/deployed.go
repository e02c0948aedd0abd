package compose

import (
	"bytes"
	"path/filepath"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/ciaocloud/ciao/cluster"
)

// AsDeployed returns the options that repeat a deployment in the project's directory on this
// machine. The Compose files, env files and variables are those of the stored source, whatever the
// flags and the files say now. Only what the services mount is read from the machine.
func (o Options) AsDeployed(stored cluster.SourceContent, directory string) Options {
	local := func(name string) string { return absolute(directory, filepath.FromSlash(name)) }
	deployed := Options{
		Name: stored.Project, Directory: directory, WorkingDir: directory, Profiles: stored.Profiles,
		Services: o.Services, NoDeps: o.NoDeps, Machine: o.Machine, stored: map[string][]byte{},
	}
	for _, name := range stored.Main {
		deployed.Files = append(deployed.Files, local(name))
	}
	for _, name := range stored.EnvFiles {
		deployed.EnvFiles = append(deployed.EnvFiles, local(name))
	}
	for _, f := range stored.Files {
		if deployed.stored[local(f.Name)] = nil; f.Omitted == "" && !bytes.Contains(f.Content, []byte(cluster.Withheld)) {
			deployed.stored[local(f.Name)] = append([]byte{}, f.Content...)
		}
	}
	own := types.NewMapping(o.Environ)
	for name, value := range stored.Variables {
		if current, set := own[name]; set && value == cluster.Withheld {
			value = current
		}
		deployed.Environ = append(deployed.Environ, name+"="+value)
	}
	return deployed
}
