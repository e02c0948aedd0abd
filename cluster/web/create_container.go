package web

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/cluster/web/internal/specform"
)

var (
	containerDefaults = api.CreateWorkload{Kind: cluster.KindContainer, Requirements: api.Requirements{VCPUs: 0.5, MemoryMiB: 256}}
	containerPreset   = map[string]string{"as": "service", "on-exit": string(cluster.RestartAlways), "data-size": "1GiB", "count": "1"}
	containerSections = map[string]string{
		"secrets":   "secret new-secret new-secret-value new-secret-variable",
		"health":    "health on-exit",
		"resources": "vcpus memory limit-vcpus limit-memory count",
		"more":      "command labels volumes",
	}
)

// containerData is the data of create-container.html.
type containerData struct {
	runForm
	Detached []string // volumes with data
}

// containerForm runs an image as a service or as instances, for users who write no YAML.
func containerForm(r *request) (page, error) {
	p, form, err := r.runPage("create-container.html", containerDefaults, containerPreset, containerSections)
	if err != nil {
		return page{}, err
	}
	detached, err := r.detachedData(api.Workload{Kind: cluster.KindContainer})
	p.Data, p.Command = containerData{form, detached}, r.containerCommand()
	p.watch = append(p.watch, nouns.Singular(nouns.Secrets.Plural))
	return p, err
}

func (r *request) asService() bool { return r.Value("as") == "service" }

func (r *request) containerCommand() string {
	w, instances, err := r.containerWorkload()
	if err != nil {
		return noCommand
	}
	w.Name, w.Image = argument(w.Name, "nginx"), cmp.Or(w.Image, "nginx")
	run := r.createCommand(w.Name, w.Name)
	if r.asService() {
		words := []string{"create", "service", w.Name, "--workload", w.Name}
		if instances.Count != 1 {
			words = append(words, "--count", nonzero(instances.Count))
		}
		for _, label := range r.lines("labels") {
			words = append(words, "--label", label)
		}
		run = r.command(append(words, r.hostFlags(cluster.Route{})...)...)
	}
	if name := r.text("new-secret"); name != "" {
		return r.command("create", "secret", argument(name, "NAME"), "--stdin") + " &&\n" + r.workloadCommand(w, run)
	}
	return r.workloadCommand(w, run)
}

func createContainer(r *request) (outcome, error) {
	wanted, instances, err := r.containerWorkload()
	secretName, secretValue := r.text("new-secret"), r.Value("new-secret-value")
	switch {
	case err != nil:
		return outcome{}, err
	case wanted.Image == "":
		return outcome{}, invalid("enter an image, such as nginx")
	case secretName == "" && (secretValue != "" || r.text("new-secret-variable") != ""):
		return outcome{}, invalid("the new secret has no name; enter one, such as db-password")
	case secretName != "" && secretValue == "":
		return outcome{}, invalid("the new secret has no value; enter it")
	}
	return r.runWorkload(wanted, func(w api.Workload) (outcome, error) {
		if secretName == "" {
			return r.runContainer(w, instances)
		}
		secret, err := r.Client.CreateSecret(r.Context(), secretName, []byte(secretValue))
		if errors.Is(err, cluster.ErrExists) {
			return outcome{}, cluster.NameTaken("secret", secretName, "tick it to use its present value, or enter another name")
		} else if err != nil {
			return outcome{}, relabel(err, func(path string) string { return path + " of the new secret: " })
		}
		result, err := r.runContainer(w, instances)
		if err != nil {
			return outcome{}, r.discard(err, "secret "+secret.Name, r.Client.DeleteSecret, secret.ID)
		}
		return result, nil
	})
}

// runContainer creates the service or the instances of a new workload, under its name.
func (r *request) runContainer(w api.Workload, instances api.CreateInstances) (outcome, error) {
	routes, err := r.firstRoutes()
	switch {
	case err != nil:
		return outcome{}, err
	case !r.asService() && routes != nil:
		return outcome{}, invalid("only a service can have a host name; run it as a service, or clear the host name")
	case !r.asService():
		instances.Workload, instances.Name = w.ID, w.Name
		return r.create(instances)
	}
	put := api.PutService{Workload: w.ID, Count: &instances.Count, Labels: instances.Labels, Routes: routes}
	applied, err := r.Client.IfUnchanged("").PutService(r.Context(), w.Name, put)
	result := servicePages.done(r, api.Service{Name: w.Name}, "was created")
	if len(applied.Reattached) > 0 {
		result.notice += " It has the data that an earlier service of that name left in " + strings.Join(applied.Reattached, ", ") + "."
	}
	return result, relabel(err, routeLabel)
}

// containerWorkload reads the form. A service's existing volumes are part of its workload.
func (r *request) containerWorkload() (w api.CreateWorkload, instances api.CreateInstances, err error) {
	fields := maps.Clone(r.submitted())
	if name := r.text("new-secret"); name != "" { // as if it existed, and were ticked
		fields["secret"] = append(slices.Clip(fields["secret"]), name)
		fields.Set("secret-variable:"+name, r.text("new-secret-variable"))
	}
	w = containerDefaults
	if err := specform.Apply(fields, &w); err != nil {
		return w, instances, err
	}
	w.Name, w.OnExit = cmp.Or(r.text("name"), nameOfImage(w.Image)), cluster.ExitPolicy(r.text("on-exit"))
	if w.Ports, err = specform.ParsePorts(r.Value("ports")); err != nil {
		return w, instances, err
	}
	if w.Command, err = splitCommand(r.text("command")); err != nil {
		return w, instances, err
	}
	if target := r.text("data-path"); target != "" {
		size, err := parseSize(cmp.Or(r.text("data-size"), containerPreset["data-size"]), "volume size")
		if err != nil {
			return w, instances, err
		}
		w.Volumes = []api.VolumeSpec{{SizeMiB: size, Target: target, Storage: cluster.Storage(r.text("data-storage"))}}
	}
	if instances, err = r.instanceRequest(""); err != nil || !r.asService() {
		return w, instances, err
	}
	for _, v := range instances.Volumes {
		w.Volumes = append(w.Volumes, api.VolumeSpec{Volume: v.Volume, Target: v.Target, ReadOnly: v.ReadOnly, Shared: v.Shared})
	}
	if w.OnExit == cluster.StayExited {
		return w, instances, invalid("a service restarts its instances, so its restart policy cannot be Never; choose another, or run plain instances")
	}
	return w, instances, nil
}

// nameOfImage suggests a name: registry.example.com/team/my_app:1.2 is called my-app.
func nameOfImage(image string) string {
	name, _, _ := strings.Cut(image, "@")
	name, _, _ = strings.Cut(name[strings.LastIndex(name, "/")+1:], ":")
	return strings.NewReplacer("_", "-", ".", "-").Replace(name)
}
