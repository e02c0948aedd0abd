package config

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/foreign"
	"github.com/ciaocloud/ciao/internal/yamlfile"
)

// Manifest is a file with everything that a tenant wants to exist.
type Manifest struct {
	Name      string // of the project that its services and jobs belong to; may be empty
	Workloads []Workload
	Instances []Instances
	Services  []Service
	Jobs      []Job
	Volumes   []Volume

	Repositories   []Repository
	SecurityGroups []SecurityGroup
}

// Volume is an entry of a manifest's volumes. It is created if it is missing, and never changed.
type Volume struct {
	// up to 63 lower-case letters, digits and hyphens; required
	Name string `yaml:"name"`
	// its size in MiB; a larger value grows an existing volume; required without `image` or `from`
	SizeMiB int64 `yaml:"size_mib"`
	// an uploaded image that it begins as a copy of
	Image string `yaml:"image"`
	// a snapshot or backup to create it from; not with `image`
	From string `yaml:"from"`
	// the part of `from` to use, if that has several
	Part string `yaml:"part"`
	// where a new volume is stored: `local` or `ceph`; the cluster's choice by default
	Storage cluster.Storage `yaml:"storage"`
	// accepts an existing volume that belongs to another project
	AnyProject bool `yaml:"any_project"`
	// `false` leaves it out of backups; true by default
	Backup *bool `yaml:"backup"`
	// DefaultSize means that SizeMiB is a default, so an existing volume is not grown to it.
	DefaultSize bool `yaml:"-"`
}

// Instances are instances of one workload. A single one has the name itself; several have NAME-1,
// NAME-2, ….
type Instances struct {
	// the name of a single instance; several are named NAME-1, NAME-2 and so on; required
	Name string `yaml:"name"`
	// a workload of the manifest, or one that exists; required
	Workload string `yaml:"workload"`
	// the number of instances; 1 by default
	Count int `yaml:"count"`
	// labels of the instances
	Labels map[string]string `yaml:"labels"`
}

// Names are the names of the instances.
func (i Instances) Names() []string {
	batch := cluster.Batch{Count: i.Count, Template: cluster.Instance{Name: i.Name}}
	names := make([]string, i.Count)
	for n := range names {
		names[n] = batch.InstanceName(n)
	}
	return names
}

type manifestFile struct {
	// the project that its services, jobs, volumes and security groups belong to
	Name string `yaml:"name"`
	// templates of instances
	Workloads []workloadFile `yaml:"workloads" like:"{name: web, kind: container, image: busybox}"`
	// instances that belong to no service or job
	Instances []Instances `yaml:"instances" like:"{name: front, workload: web, count: 2}"`
	// instances that are kept running and updated
	Services []serviceFile `yaml:"services" like:"{name: web, workload: web, count: 3}"`
	// workloads that run to completion
	Jobs []Job `yaml:"jobs" like:"{name: report, workload: report, schedule: '@daily'}"`
	// named volumes
	Volumes []Volume `yaml:"volumes" like:"{name: data, size_mib: 1024}"`

	// where backups are stored
	Repositories []repositoryFile `yaml:"repositories" like:"{name: offsite, address: 's3:https://HOST/BUCKET', password_file: offsite.key}"`

	// firewall rules for instances
	SecurityGroups []securityGroupFile `yaml:"security_groups" like:"{name: db, inbound: [{from: app, port: 5432}]}"`
}

// shownList is the output of `ciao list`. Its items are read one by one.
type shownList struct {
	Shown yamlfile.Ignored `yaml:"items next"`
}

// shownInstance is the output of `ciao show instance`. Fields that no user chooses are ignored.
type shownInstance struct {
	Instances
	Shown yamlfile.Ignored `yaml:"id tenant image_digest workload_id kind state desired node mac addresses external_ips ssh ports subnet created changed reason explanation refusals exit_code generation restarts forgiven paths vcpus memory_mib disk_mib replaces ready unready health outage progress local_data only_copy service revision job run restore security_groups summary cause disk_mib_used resize environment ssh_keys ssh_key_names redacted host_mounts devices move kept_for attention"`
}

// LoadManifest reads a manifest.
func LoadManifest(name string) (Manifest, error) {
	var files Files
	err := files.Load(name)
	return files.Manifest, err
}

// ReadManifest reads a manifest from a stream; name is used in messages.
func ReadManifest(name string, r io.Reader) (Manifest, error) {
	return readAll(name, r, ParseManifest)
}

// ParseManifest reads a manifest from memory; name is used in messages. The file may have several
// documents. Each is a manifest, a workload, instances, or the output of `ciao show` or `ciao
// list`.
func ParseManifest(name string, data []byte) (Manifest, error) {
	return new(Files).parse(name, data)
}

// ParseWorkloads reads the workloads of a file in any form that ParseManifest reads. There must be
// at least one.
func ParseWorkloads(name string, data []byte) ([]Workload, error) {
	manifest, err := (&Files{OnlyWorkloads: true}).parse(name, data)
	return manifest.Workloads, err
}

// reading is a file that is being added to Files.
type reading struct {
	*Files
	name      string
	onDisk    bool
	side      sideFiles
	malformed yamlfile.Problems // of keys and types; values are not judged after one
	problems  yamlfile.Problems // of values
}

// stopped says that there are too many problems to go on.
func (r *reading) stopped() bool {
	return max(len(r.malformed), len(r.problems)) > yamlfile.MaxProblems
}

func (r *reading) add(in part, path, text string) {
	if !r.stopped() {
		r.problems = append(r.problems, in.problem(path, text))
	}
}

// add reads all documents of a file. Only a file on disk may refer to other files.
func (f *Files) add(name string, data []byte, onDisk bool) error {
	documents, err := parse(name, data)
	if err != nil {
		return err
	}
	r := &reading{Files: f, name: name, onDisk: onDisk}
	if onDisk {
		r.side = beside(f.machine(), name, &f.record)
	}
	f.recordMain(name, data, r.side)
	if f.workloadFiles == nil {
		f.workloadFiles, f.instanceFiles = map[workloadKey]string{}, map[string]string{}
		f.ownerFiles = map[string]string{}
	}
	before := len(f.Workloads)
	for _, document := range documents {
		if err := r.anyFormat(document); err != nil {
			return err
		}
	}
	if len(r.malformed) > 0 {
		return invalid(name, r.malformed)
	}
	if f.OnlyWorkloads {
		for _, in := range f.instances {
			r.add(in, "", "instances are created by `ciao apply -f FILE`, together with the workloads")
		}
		for _, in := range slices.Concat(f.services, f.jobs) {
			r.add(in, "", "services and jobs are created by `ciao apply -f FILE`, together with the workloads")
		}
		for _, in := range f.volumes {
			r.add(in, "", "a manifest's volumes are created by `ciao apply -f FILE`, together with the workloads")
		}
		for _, in := range f.repositories {
			r.add(in, "", "repositories are created by `ciao apply -f FILE`, together with the workloads")
		}
		for _, in := range f.securityGroups {
			r.add(in, "", "security groups are created by `ciao apply -f FILE`, together with the workloads")
		}
		if len(f.Workloads)+len(f.Instances)+len(f.Services)+len(f.Jobs) == before {
			return invalid(name, errors.New("the file has no workload"))
		}
	}
	if len(r.problems) > 0 {
		return invalid(name, r.problems)
	}
	f.completeServices()
	f.completeSecurityGroups()
	return f.orderServices()
}

// anyFormat reads a document of ciao or of another system, or says what it is for.
func (r *reading) anyFormat(document yamlfile.Document) error {
	if format := foreign.Recognize(document); format != "" {
		return r.translate(format, document)
	}
	switch others := writtenFor(document); {
	case others != "":
		return invalid(r.name, fmt.Errorf("%s: this is a file for %s; `ciao create workload --help` and `ciao apply --help` show what ciao reads", document.Place(), others))
	case foreign.IsRequest(document):
		return invalid(r.name, fmt.Errorf("%s: this is a request file for an edge; use `ciao edge run FILE`", document.Place()))
	case r.OnlyWorkloads:
		r.document(document, func(document yamlfile.Document) bool { return !isManifest(document) })
	default:
		r.document(document, isWorkload)
	}
	return nil
}

// writtenFor names another program if the file is for that one.
func writtenFor(document yamlfile.Document) string {
	switch {
	case document.Has("apiVersion") && document.Has("kind"):
		return "Kubernetes"
	case document.IsMapping("services") && !document.Has("workloads"): // ours are a list
		return "Docker Compose"
	}
	return ""
}

// isManifest takes volumes and security groups for a manifest's only where nothing else suggests a
// workload.
func isManifest(document yamlfile.Document) bool {
	return slices.ContainsFunc([]string{"workloads", "instances", "services", "jobs", "repositories", "items"}, document.Has) ||
		(document.Has("volumes") || document.Has("security_groups")) && !slices.ContainsFunc([]string{"kind", "image", "workload", "requirements", "command"}, document.Has)
}

func isWorkload(document yamlfile.Document) bool {
	return !isManifest(document) && slices.ContainsFunc([]string{"name", "kind", "image"}, document.Has)
}

// isInstances tells instances from a workload.
func isInstances(document yamlfile.Document) bool {
	return document.Has("workload") && !document.Has("image") && !isManifest(document)
}

// document reads one document. If nothing in it shows what it is, the function workload decides
// whether it is a workload.
func (r *reading) document(document yamlfile.Document, workload func(yamlfile.Document) bool) {
	switch {
	case r.stopped():
	case document.Has("items"):
		r.decode(document, &shownList{})
		for _, item := range document.Items("items") {
			r.document(item, func(yamlfile.Document) bool { return true })
		}
	case document.Has("workload_id"):
		var file shownInstance
		places := r.decode(document, &file)
		r.some(file.Instances, part{r.name, places, ""})
	case document.Has("rollout"):
		var file shownService
		places := r.decode(document, &file)
		r.service(file.serviceFile, part{r.name, places, ""})
	case document.Has("runs") && document.Has("workload"):
		var file shownJob
		places := r.decode(document, &file)
		r.job(file.Job, part{r.name, places, ""})
	case isSecurityGroup(document):
		var file securityGroupFile
		places := r.decode(document, &file)
		r.securityGroup(file, part{r.name, places, ""})
	case isInstances(document):
		var file Instances
		places := r.decode(document, &file)
		r.some(file, part{r.name, places, ""})
	case workload(document):
		var file workloadFile
		places := r.decode(document, &file)
		r.workload(file, part{r.name, places, ""})
	default:
		var file manifestFile
		places := r.decode(document, &file)
		r.project(file.Name, part{r.name, places, ""})
		for i, w := range file.Workloads {
			r.workload(w, part{r.name, places, fmt.Sprintf("workloads[%d]", i)})
		}
		for i, some := range file.Instances {
			r.some(some, part{r.name, places, fmt.Sprintf("instances[%d]", i)})
		}
		for i, s := range file.Services {
			r.service(s, part{r.name, places, fmt.Sprintf("services[%d]", i)})
		}
		for i, j := range file.Jobs {
			r.job(j, part{r.name, places, fmt.Sprintf("jobs[%d]", i)})
		}
		for i, v := range file.Volumes {
			r.volume(v, part{r.name, places, fmt.Sprintf("volumes[%d]", i)})
		}
		for i, repository := range file.Repositories {
			r.repository(repository, part{r.name, places, fmt.Sprintf("repositories[%d]", i)})
		}
		for i, g := range file.SecurityGroups {
			r.securityGroup(g, part{r.name, places, fmt.Sprintf("security_groups[%d]", i)})
		}
	}
}

func (r *reading) decode(document yamlfile.Document, into any) yamlfile.Places {
	places, err := document.Decode(into)
	var found yamlfile.Problems
	if errors.As(err, &found) {
		r.malformed = append(r.malformed, found...)
	}
	return places
}

func (r *reading) some(instances Instances, in part) {
	if len(r.malformed) > 0 || r.stopped() {
		return
	}
	if !in.has("count") {
		instances.Count = 1
	}
	r.Instances, r.instances = append(r.Instances, instances), append(r.instances, in)
	r.validateInstances(instances, in)
}

func (r *reading) workload(file workloadFile, in part) {
	if len(r.malformed) > 0 || r.stopped() {
		return
	}
	r.addWorkload(file.workload(strings.TrimPrefix(in.path+".", "."), in.places, r.side), in)
}

func (r *reading) addWorkload(w Workload, in part) {
	r.Workloads, r.workloads = append(r.Workloads, w), append(r.workloads, in)
	r.validateWorkload(w, in)
}

func (r *reading) validateWorkload(w Workload, in part) {
	problems, _ := w.validate().(cluster.Problems)
	for _, p := range problems {
		r.add(in, p.Path, p.Problem)
	}
	key := workloadKey{w.Name, w.Visibility}
	switch other, taken := r.workloadFiles[key]; {
	case taken && other == r.name:
		r.add(in, "name", fmt.Sprintf("%q is already used in this file", w.Name))
	case taken:
		r.add(in, "name", fmt.Sprintf("workload %s is in %s, too; remove one of them", w.Name, other))
	}
	r.workloadFiles[key] = r.name
}

func (r *reading) validateInstances(i Instances, in part) {
	var problems cluster.Problems
	problems.AddIf(i.Workload == "", "workload", "is missing; name a workload of this file, or one that exists")
	problems.AddLabels("labels", i.Labels)
	switch {
	case i.Count < 1 || i.Count > cluster.MaxBatch:
		problems.Add("count", "must be from 1 to %d", cluster.MaxBatch)
	case len(r.instanceFiles)+i.Count > MaxFileInstances:
		problems.Add("count", "this makes more than %d instances in all; apply fewer at a time", MaxFileInstances)
	default:
		r.claimNames(i, &problems)
	}
	for _, p := range problems {
		r.add(in, p.Path, p.Problem)
	}
}

func (r *reading) claimNames(i Instances, problems *cluster.Problems) {
	batch := cluster.Batch{Count: i.Count, Template: cluster.Instance{Name: i.Name}}
	for n := range i.Count {
		name := batch.InstanceName(n)
		switch other, taken := r.instanceFiles[name]; {
		case !cluster.ValidName(name):
			problems.Add("name", "%q is not a name; use lower-case letters, digits and hyphens, 63 at most", name)
		case taken && other == r.name:
			problems.Add("name", "%q is the name of another instance in this file", name)
		case taken:
			problems.Add("name", "instance %s is in %s, too; remove one of them", name, other)
		default:
			r.instanceFiles[name] = r.name
			continue
		}
		return
	}
}
