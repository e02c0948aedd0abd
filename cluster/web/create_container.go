package web

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// containerForm creates a workload and its first instances in one step, for users who only know
// the name of an image.
func containerForm(r *request) (page, error) {
	if err := r.need("create-instances"); err != nil {
		return page{}, err
	}
	p := createPage(r, "create-container.html")
	detached, err := r.detachedData(api.Workload{Kind: cluster.KindContainer})
	if err != nil {
		return page{}, err
	}
	taken, _ := errors.AsType[workloadTaken](r.refusal)
	p.Data = map[string]any{"Detached": detached, "Taken": taken.name}
	workload, err := r.containerWorkload()
	if err != nil && !errors.Is(err, errNoImage) { // the mistake is reported when the form is sent
		p.Command = "# The form has a mistake, so there is no command for it."
		return p, nil
	}
	workload.Name, workload.Image = argument(workload.Name, "nginx"), cmp.Or(workload.Image, "nginx")
	p.Command = r.command("create", "workload", "-") + " <<'END' &&\n" + workloadFile(workload, r.Values("withheld")) + "END\n" + r.createCommand(workload.Name, workload.Name)
	return p, nil
}

var errNoImage = invalid("enter an image, such as nginx")

// workloadTaken is the refusal of a name, for which the form links to the workload that has it.
type workloadTaken struct{ name, free string }

func (t workloadTaken) Error() string {
	return fmt.Sprintf("%v: there is already a workload called %s; enter another name, such as %s", cluster.ErrExists, t.name, t.free)
}

func (workloadTaken) Unwrap() error { return cluster.ErrExists }

func createContainer(r *request) (outcome, error) {
	wanted, err := r.containerWorkload()
	if err != nil {
		return outcome{}, err
	}
	request, err := r.instanceRequest("")
	if err != nil {
		return outcome{}, err
	}
	workload, err := r.Client.CreateWorkload(r.Context(), wanted)
	if errors.Is(err, cluster.ErrExists) {
		return outcome{}, workloadTaken{wanted.Name, r.freeWorkloadName(wanted.Name)}
	} else if err != nil {
		return outcome{}, err
	}
	request.Workload, request.Name = workload.ID, workload.Name
	result, err := r.create(request)
	if err != nil {
		// Its name must be free when the form is sent again. The API refuses this if it is in use.
		_ = r.Client.DeleteWorkload(r.Context(), workload.ID)
	}
	return result, err
}

// containerWorkload returns as much as it could read, also with an error.
func (r *request) containerWorkload() (w api.CreateWorkload, err error) {
	w = api.CreateWorkload{Name: r.text("name"), Kind: cluster.KindContainer, Image: r.text("image")}
	if w.Name == "" { // registry.example.com/team/app:1.2 is called app
		w.Name, _, _ = strings.Cut(w.Image, "@")
		w.Name, _, _ = strings.Cut(w.Name[strings.LastIndex(w.Name, "/")+1:], ":")
		w.Name = strings.NewReplacer("_", "-", ".", "-").Replace(w.Name)
	}
	vcpus, err := strconv.ParseFloat(r.text("vcpus", "0.5"), 64)
	if err != nil || math.IsNaN(vcpus) || math.IsInf(vcpus, 0) {
		return w, invalid("vCPUs is %q; it must be a number such as 0.5", r.text("vcpus"))
	}
	w.Requirements.VCPUs = vcpus
	if w.Requirements.MemoryMiB, err = strconv.ParseInt(r.text("memory", "256"), 10, 64); err != nil {
		return w, invalid("the memory is %q; it must be a whole number of MiB", r.text("memory"))
	}
	for _, text := range strings.Fields(strings.ReplaceAll(r.Value("ports", "80"), ",", " ")) {
		port, err := strconv.Atoi(text)
		if err != nil {
			return w, invalid("the port %q is not a number; enter the port that the program listens on, and ciao chooses the outside port", text)
		}
		w.Ports = append(w.Ports, api.PortSpec{Port: port})
	}
	if w.Command, err = splitCommand(r.text("command")); err != nil {
		return w, err
	}
	if w.Environment, err = r.pairs("environment", "variable"); err != nil {
		return w, err
	}
	if w.Image == "" {
		return w, errNoImage
	}
	return w, nil
}

var privateFields = map[string]string{"command": "[program, argument]", "environment": "{KEY: value}"}

// workloadFile writes the form's fields as YAML. Each value is JSON, and so stays on one line.
// withheld names the fields that have text, which live.js keeps out of the stream's address. They
// get a placeholder that ciao refuses, so that pasting cannot create a different workload.
func workloadFile(w api.CreateWorkload, withheld []string) string {
	var file strings.Builder
	encoder := json.NewEncoder(&file)
	encoder.SetEscapeHTML(false)
	add := func(key string, value any, given bool) {
		if example := privateFields[key]; example != "" && slices.Contains(withheld, key) {
			fmt.Fprintf(&file, "%s: FILL-IN  # it may hold passwords; write it as %s\n", key, example)
		} else if given {
			file.WriteString(key + ": ")
			_ = encoder.Encode(value) // these types always encode
		}
	}
	add("name", w.Name, true)
	add("kind", w.Kind, true)
	add("image", w.Image, true)
	add("command", w.Command, len(w.Command) > 0)
	add("environment", w.Environment, len(w.Environment) > 0)
	add("requirements", w.Requirements, true)
	add("ports", w.Ports, len(w.Ports) > 0)
	return terminal.Escape(file.String())
}
