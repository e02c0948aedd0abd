package config

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/cron"
	"github.com/ciaocloud/ciao/internal/yamlfile"
)

// Service is an entry of a manifest's services.
type Service struct {
	// its DNS name: up to 50 lower-case letters, digits and hyphens; required
	Name string `yaml:"name"`
	// a workload of the manifest, or one that exists; required
	Workload string `yaml:"workload"`
	// the number of instances, from 0 to 1000; omit it if you use `ciao scale`; by default its
	// current count, or 1 for a new service
	Count *int `yaml:"count"`
	// labels of the service and of its instances
	Labels map[string]string `yaml:"labels"`
	// how its instances are updated
	Update cluster.UpdatePolicy `yaml:"update"`
	// what happens to an instance on a missing node: `replace` or `wait`; by default `wait` for a
	// VM and with data volumes, grants or `together`, otherwise `replace`
	OnLost cluster.LostPolicy `yaml:"on_lost"`
	// up to 32 further DNS names, which only its project resolves
	Aliases []string `yaml:"aliases"`
	// up to 64 services that it waits for
	DependsOn []cluster.Dependency `yaml:"depends_on" like:"{service: db, condition: ready}"`
	// the project that it belongs to; the manifest's `name` by default
	Project string `yaml:"project"`
	// Routes are canonical. Files have [RouteKeys].
	Routes []cluster.Route `yaml:"-"`
}

// serviceFile is a service as it is written.
type serviceFile struct {
	Service
	RouteKeys
}

// Job is an entry of a manifest's jobs. Its Project is as that of a [Service].
type Job struct {
	// up to 50 lower-case letters, digits and hyphens; required
	Name string `yaml:"name"`
	// a workload of the manifest, or one that exists; its `on_exit` and `drain` are ignored;
	// required
	Workload string `yaml:"workload"`
	cluster.JobSpec
}

// shownService is the output of `ciao show service`. Fields that no user chooses are ignored.
type shownService struct {
	serviceFile
	Shown yamlfile.Ignored `yaml:"id tenant kind image image_digest settling ready updated ended state reason address external_ips ports revision previous_revision reversible rollout waits_for failure created leaving last_failure attention summary declared_update host_mounts devices"`
}

// shownJob is the output of `ciao show job`.
type shownJob struct {
	Job
	Shown yamlfile.Ignored `yaml:"id tenant kind image temporary state reason next runs created attention"`
}

// InService prefixes err with the file and line of a key of Services[n]. The key may be empty.
func (f *Files) InService(n int, key string, err error) error {
	return in(f.services, n, key, translatedIn(f.located.services, n, key, err))
}

// InJob prefixes err with the file and line of a key of Jobs[n]. The key may be empty.
func (f *Files) InJob(n int, key string, err error) error { return in(f.jobs, n, key, err) }

// project records the name of a manifest. Files that are read together have at most one.
func (r *reading) project(name string, in part) {
	switch {
	case len(r.malformed) > 0 || !in.has("name"):
	case !cluster.ValidName(name):
		r.add(in, "name", fmt.Sprintf("%q is not a name; use lower-case letters, digits and hyphens", name))
	case r.Name != "" && r.Name != name:
		r.add(in, "name", fmt.Sprintf("an earlier manifest is named %s; apply manifests with different names separately", r.Name))
	default:
		r.Name = name
	}
}

func (r *reading) service(file serviceFile, in part) {
	if len(r.malformed) > 0 || r.stopped() {
		return
	}
	s := file.Service
	s.Routes = r.routes(file, in)
	r.Services, r.services = append(r.Services, s), append(r.services, in)
	spec := cluster.ServiceSpec{Project: cmp.Or(s.Project, r.Name), Labels: s.Labels, Update: s.Update, OnLost: s.OnLost, Aliases: s.Aliases, DependsOn: s.DependsOn}
	if s.Count != nil {
		spec.Count = *s.Count
	}
	r.validateOwner("service", s.Name, s.Workload, in, spec.Validate())
	r.refuseZero(in, "update.parallel", s.Update.Parallel == 0, "1")
	r.refuseZero(in, "update.deadline", s.Update.Deadline == 0, "1s")
}

func (r *reading) job(j Job, in part) {
	if len(r.malformed) > 0 || r.stopped() {
		return
	}
	r.Jobs, r.jobs = append(r.Jobs, j), append(r.jobs, in)
	r.validateOwner("job", j.Name, j.Workload, in, cron.Validate(j.JobSpec))
	r.refuseZero(in, "count", j.Count == 0, "1")
	r.refuseZero(in, "parallel", j.Parallel == 0, "1")
	r.refuseZero(in, "keep", j.Keep == 0, "1")
}

// refuseZero refuses a written 0 that the API would take for the default.
func (r *reading) refuseZero(in part, key string, zero bool, least string) {
	if zero && in.has(key) {
		r.add(in, key, "must be at least "+least+"; leave it out for the default")
	}
}

// validateOwner checks the name and workload of a service or job, and adds its spec's problems.
func (r *reading) validateOwner(kind, name, workload string, in part, ofSpec error) {
	problems := r.claimName(kind, name)
	problems.AddIf(workload == "", "workload", "is missing; name a workload of this file, or one that exists")
	more, _ := errors.AsType[cluster.Problems](ofSpec)
	for _, p := range append(problems, more...) {
		r.add(in, p.Path, p.Problem)
	}
}

// claimName checks that the name of a service, job or repository is valid, and unique in the files.
func (r *reading) claimName(kind, name string) (problems cluster.Problems) {
	problems.AddOwnerName("name", name)
	switch other, taken := r.ownerFiles[kind+" "+name]; {
	case taken && other == r.name:
		problems.Add("name", "%q is the name of another %s in this file", name, kind)
	case taken:
		problems.Add("name", "%s %s is in %s, too; remove one of them", kind, name, other)
	}
	r.ownerFiles[kind+" "+name] = r.name
	return problems
}

// orderServices moves each service behind its dependencies, or refuses a cycle.
func (f *Files) orderServices() error {
	names, index := make([]string, len(f.Services)), map[string]int{}
	for n, s := range f.Services {
		names[n], index[s.Name] = s.Name, n
	}
	order, cycle := cluster.StartOrder(names, func(name string) []cluster.Dependency {
		if n, listed := index[name]; listed {
			return f.Services[n].DependsOn
		}
		return nil
	})
	if cycle != nil {
		in := f.services[index[cycle[0]]]
		return invalid(in.file, yamlfile.Problems{in.problem("depends_on", cycle.String())})
	}
	services, parts := slices.Clone(f.Services), slices.Clone(f.services)
	for n, name := range order {
		f.Services[n], f.services[n] = services[index[name]], parts[index[name]]
	}
	return nil
}

// completeServices fills in the defaults that depend on other entries, which may be in other files.
func (f *Files) completeServices() {
	used := map[string]bool{}
	for n := range f.Services {
		used[f.Services[n].Workload] = true
		if !f.services[n].has("project") {
			f.Services[n].Project = f.Name
		}
	}
	for n := range f.Jobs {
		if !f.jobs[n].has("project") {
			f.Jobs[n].Project = f.Name
		}
	}
	for n := range f.Workloads {
		w := &f.Workloads[n]
		if used[w.Name] && w.Visibility == cluster.Private && w.Spec.OnExit == cluster.StayExited && !f.workloads[n].has("on_exit") {
			w.Spec.OnExit = cluster.RestartAlways
		}
	}
}

// has reports whether a key was written.
func (p part) has(key string) bool {
	_, written := p.places[strings.TrimPrefix(p.path+"."+key, ".")]
	return written
}
