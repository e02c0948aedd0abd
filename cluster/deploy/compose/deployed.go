package compose

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"path/filepath"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/config/machine"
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

// recordMountSources adds the service to [Project.MountSources].
func (s *service) recordMountSources() {
	sum, name := sha256.New(), func(path string) string { return machine.NameIn(s.t.WorkingDir, path) }
	for _, v := range s.Volumes {
		if v.Type == types.VolumeTypeBind {
			fmt.Fprintf(sum, "%q %q\n", name(v.Source), v.Target)
		}
	}
	for _, use := range s.Secrets {
		fmt.Fprintf(sum, "%q %q\n", use.Source, name(s.t.Secrets[use.Source].File))
	}
	for _, use := range s.Configs {
		c := s.t.Configs[use.Source]
		fmt.Fprintf(sum, "%q %q %q\n", use.Source, name(c.File), c.Content)
	}
	if s.t.out.MountSources == nil {
		s.t.out.MountSources = map[string]string{}
	}
	s.t.out.MountSources[s.t.serviceNames[s.Name]] = fmt.Sprintf("%.16x", sum.Sum(nil))
}
