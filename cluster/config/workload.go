package config

import (
	"cmp"
	"io"
	"reflect"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/ccloudvm/seed"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/config/machine"
	"github.com/ciaocloud/ciao/internal/yamlfile"
)

// Workload is a workload file: the recipe of instances as a person writes it.
type Workload struct {
	Name       string
	Visibility cluster.Visibility
	Spec       cluster.WorkloadSpec

	problems cluster.Problems // problems that only the file shows, not the spec
}

// workloadFile is the form of the file: the fields of the spec, some in another notation, with name
// and visibility.
type workloadFile struct {
	// 1 to 63 lower-case letters, digits and inner hyphens; required
	Name string `yaml:"name"`
	// `public` shows it to all tenants, and needs an operator; private by default
	Visibility cluster.Visibility `yaml:"visibility"`
	cluster.WorkloadSpec
	// published ports, which can be reached from outside the tenant's network
	Ports []workloadPort `yaml:"ports" like:"{port: 80, published: 8080}"`
	// the volumes that its instances mount
	Volumes []cluster.VolumeSpec `yaml:"volumes" like:"{volume: data, target: /data}"`
	// time between the stop signal and the kill, up to 10m; 10s by default
	StopGrace grace `yaml:"stop_grace"`
	// an env file with more variables, or a list of up to 32. Later files override earlier ones,
	// and `environment` overrides all
	EnvFile []string `yaml:"env_file" single:"true"`
	// configuration files that are put into its instances
	Files []workloadFileItem `yaml:"files" like:"{source: app.conf, target: /etc/app.conf}"`

	Shown yamlfile.Ignored `yaml:"id tenant project created"` // what `ciao show workload` adds
}

// grace is a grace time.
type grace cluster.Duration

// UnmarshalText implements encoding.TextUnmarshaler.
func (g *grace) UnmarshalText(text []byte) (err error) {
	*(*cluster.Duration)(g), err = cluster.ParseGrace(string(text))
	return err
}

type workloadPort struct {
	// the port that the instance listens on, or a range such as `8000-8099`; required
	Port portRange `yaml:"port"`
	// `tcp` or `udp`; tcp by default
	Protocol cluster.Protocol `yaml:"protocol"`
	// where it is published: `cnci` (the CNCI of its subnet), `external-ip` (its external IPs) or
	// `ingress` (every ingress node, for a service in a cluster with shared egress); cnci by
	// default
	Address cluster.PortAddress `yaml:"address"`
	// the port at that address, or the first of a range; by default a free port for a single port
	// at the CNCI, otherwise `port`
	Published portRange `yaml:"published"`
	// the end of a range that begins at `port`, as `ciao show workload` writes it
	Last int `yaml:"last"`
}

// LoadWorkload reads a workload file.
func LoadWorkload(name string) (Workload, error) {
	return load(name, func(name string, data []byte) (Workload, error) {
		return parseWorkload(name, data, beside(machine.Local(), name, new(machine.Record)))
	})
}

// ReadWorkload reads a workload file from a stream; name is used in messages.
func ReadWorkload(name string, r io.Reader) (Workload, error) {
	return readAll(name, r, ParseWorkload)
}

// LoadWorkloads reads all workloads of a file.
func LoadWorkloads(name string) ([]Workload, error) {
	files := &Files{OnlyWorkloads: true}
	err := files.Load(name)
	return files.Workloads, err
}

// ReadWorkloads reads all workloads of a stream; name is used in messages.
func ReadWorkloads(name string, r io.Reader) ([]Workload, error) {
	return readAll(name, r, ParseWorkloads)
}

// ParseWorkload reads a workload file from memory; name is used in messages.
func ParseWorkload(name string, data []byte) (Workload, error) {
	return parseWorkload(name, data, sideFiles{})
}

func parseWorkload(name string, data []byte, side sideFiles) (Workload, error) {
	document, err := parseOne(name, data)
	if err != nil {
		return Workload{}, err
	}
	var file workloadFile
	places, err := document.Decode(&file)
	if err != nil {
		return Workload{}, invalid(name, err)
	}
	workload := file.workload("", places, side)
	if err := workload.validate(); err != nil {
		return Workload{}, locate(name, places, err)
	}
	return workload, nil
}

// workload fills in defaults and reads the files that the workload names; at is its position in
// the file.
func (f workloadFile) workload(at string, places yamlfile.Places, side sideFiles) Workload {
	visibility := f.Visibility
	if visibility == "" {
		visibility = cluster.Private
	}
	_, shown := places[at+"created"]
	spec := f.WorkloadSpec
	spec.Entrypoint, spec.Ports, spec.Volumes, spec.StopGrace = f.entrypoint(shown), f.ports(), f.Volumes, cluster.Duration(f.StopGrace)
	w := Workload{Name: f.Name, Visibility: visibility, Spec: spec.WithDefaults()}
	f.checkPorts(&w.problems)
	w.addEnvFiles(f.EnvFile, side)
	w.addFiles(f.Files, side, func(path string) bool { _, written := places[at+path]; return written })
	keepZeros(places, at+"requirements", reflect.ValueOf(f.Requirements), reflect.ValueOf(&w.Spec.Requirements).Elem())
	return w
}

// entrypoint tells an empty list, which removes the image's entrypoint, from a missing one. In the
// output of `ciao show workload`, an empty list means a missing one.
func (f workloadFile) entrypoint(shown bool) []string {
	if f.Entrypoint != nil && len(f.Entrypoint) == 0 && !shown {
		return []string{""}
	}
	return f.Entrypoint
}

func (f workloadFile) ports() (all []cluster.PortSpec) {
	for _, p := range f.Ports {
		all = append(all, cluster.PortSpec{
			Port: p.Port.first, Last: cmp.Or(p.Port.last, p.Last), Protocol: p.Protocol, Address: p.Address, Published: p.Published.first,
		})
	}
	return all
}

func (w Workload) validate() error {
	problems := slices.Clone(w.problems)
	problems.AddIf(!cluster.ValidName(w.Name), "name", "%q is not a name; use lower-case letters, digits and hyphens", w.Name)
	problems.AddIf(w.Visibility != cluster.Public && w.Visibility != cluster.Private, "visibility", "%q is not a visibility; use private or public", w.Visibility)
	if err, ok := w.Spec.Validate().(cluster.Problems); ok {
		problems = append(problems, err...)
	}
	if len(w.Spec.CloudInit) <= cluster.MaxCloudInit {
		if err := seed.ValidateUserData([]byte(w.Spec.CloudInit)); err != nil {
			problems.Add("cloud_init", "%s", strings.ReplaceAll(err.Error(), "\n", "; "))
		}
	}
	return problems.Err()
}
