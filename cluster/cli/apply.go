package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"reflect"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// applied is one line of the result.
type applied struct {
	Kind   string `json:"kind"` // workload or instance
	Name   string `json:"name"`
	Result string `json:"result"` // created, unchanged or, of a dry run, missing
}

var appliedColumns = terminal.Columns[applied]("kind, name, result", nil)

func (s *session) apply() *cli.Command {
	var names []string
	var dry bool
	var wait waitFlags
	return &cli.Command{
		Name: "apply", ArgsUsage: "[FILE…]", Usage: "Create what YAML files name and is not there yet",
		UsageText: `  ciao apply --wait -f - <<END
  workloads:
    - name: web
      kind: container
      image: busybox
      command: [httpd, -f]
  instances:
    - {name: front, workload: web, count: 2, labels: {tier: front}}
  END`,
		Flags: append(wait.flags(),
			terminal.Repeated(&cli.StringFlag{Name: "file", Aliases: []string{"f"}, Usage: "read this `FILE`, or - for standard input; may be repeated"}, &names),
			&cli.BoolFlag{Name: "dry-run", Destination: &dry, Usage: "change nothing: say what is missing"},
			s.output.FormatFlag()),
		Before: func(*cli.Context) error { return s.output.Check() },
		Action: func(run *cli.Context) error {
			// where the shell makes several files of one: -f *.yaml
			names = append(names, run.Args().Slice()...)
			if len(names) == 0 || slices.Contains(names, "") {
				return terminal.Usage("say which file: -f FILE, or -f - for standard input")
			}
			manifest, err := manifestFiles(unique(names), run.App.Reader)
			if err != nil {
				return err
			}
			return s.user(func(ctx context.Context, c *client.Client, _ []string, streams terminal.Streams) error {
				return s.applyManifest(ctx, c, manifest, dry, wait, streams)
			})(run)
		},
	}
}

// titles are those of workloads: a public and a private one may have the same name.
var titles = map[cluster.Visibility]string{cluster.Private: "workload", cluster.Public: "public workload"}

// manifestFiles makes one manifest of several files, in their order.
func manifestFiles(names []string, in io.Reader) (all config.Manifest, err error) {
	from := map[thing]string{}
	for _, name := range names {
		m, err := manifestFile(name, in)
		if err != nil {
			return all, err
		}
		var things []thing
		for _, w := range m.Workloads {
			things = append(things, thing{titles[w.Visibility], w.Name})
		}
		for _, i := range m.Instances {
			for _, one := range i.Names() {
				things = append(things, thing{"instance", one})
			}
		}
		for _, t := range things {
			if other := from[t]; other != "" {
				return all, fmt.Errorf("%s: %w: %s %s is in %s, too; leave one of them out", title(name), cluster.ErrInvalid, t.kind, t.name, title(other))
			}
			from[t] = name
		}
		all.Workloads, all.Instances = append(all.Workloads, m.Workloads...), append(all.Instances, m.Instances...)
	}
	return all, nil
}

func manifestFile(name string, in io.Reader) (config.Manifest, error) {
	if name == "-" {
		return config.ReadManifest(title(name), in)
	}
	return config.LoadManifest(name)
}

// title is what a file is called in messages.
func title(name string) string {
	if name == "-" {
		return "standard input"
	}
	return name
}

// applyManifest looks at everything before it changes anything: a file that contradicts what is
// there changes nothing.
func (s *session) applyManifest(ctx context.Context, c *client.Client, m config.Manifest, dry bool, wait waitFlags, streams terminal.Streams) error {
	tenant, err := actingTenant(ctx, c, nil) // what others have is not to be compared with
	if err != nil {
		return err
	}
	c = c.ForTenant(tenant)
	workloads, err := c.Workloads(ctx)
	if err != nil {
		return err
	}
	instances, err := c.Instances(ctx, client.InstanceFilter{})
	if err != nil {
		return err
	}
	p, err := planOf(m, workloads, instances)
	if err != nil {
		return err
	}
	if !dry {
		if err := p.carryOut(ctx, c); err != nil {
			return err
		}
		if wait.wait {
			if _, err := wait.until(ctx, c, streams, "active", append(p.created, p.there...), client.Active); err != nil {
				return err
			}
		}
	}
	return terminal.List(streams.Out, terminal.Output{Format: s.output.Format}, p.results(dry), appliedColumns)
}

// plan is what a manifest needs of what is there.
type plan struct {
	manifest  config.Manifest
	workloads []api.CreateWorkload  // that are missing
	requests  []api.CreateInstances // that make the missing instances
	recipes   map[string]string     // ids of the workloads that were compared or created, by name
	missing   map[thing]bool
	names     []string // of the instances, in the order of the file
	there     []api.Instance
	created   []api.Instance
}

type thing struct{ kind, name string }

func planOf(m config.Manifest, workloads []api.Workload, instances []api.Instance) (*plan, error) {
	p := &plan{manifest: m, recipes: map[string]string{}, missing: map[thing]bool{}}
	var contradictions []string
	for _, wanted := range m.Workloads {
		request := api.NewWorkload(wanted.Name, wanted.Visibility, wanted.Spec)
		at := slices.IndexFunc(workloads, func(w api.Workload) bool { return w.Name == wanted.Name && w.Visibility == wanted.Visibility })
		switch {
		case at >= 0:
			if fields := differences(request, workloads[at]); fields != nil {
				contradictions = append(contradictions, fmt.Sprintf("workload %s is there with another %s: a workload does not change, so give this one another name",
					wanted.Name, strings.Join(fields, ", ")))
			}
			// which has the name for its tenant
			if p.recipes[wanted.Name] == "" || wanted.Visibility == cluster.Private {
				p.recipes[wanted.Name] = workloads[at].ID
			}
		case wanted.Visibility == cluster.Public:
			contradictions = append(contradictions, fmt.Sprintf("the public workload %s is not there: an operator makes it with `ciao create workload`", wanted.Name))
		default:
			p.workloads = append(p.workloads, request)
			p.missing[thing{"workload", wanted.Name}] = true
		}
	}
	for n, wanted := range m.Instances {
		contradictions = append(contradictions, p.planInstances(wanted, family(wanted, instances, namedByOthers(m.Instances, n)))...)
	}
	if contradictions != nil {
		return nil, fmt.Errorf("%w: nothing was changed: %s", cluster.ErrConflict, strings.Join(contradictions, "; "))
	}
	return p, nil
}

func (p *plan) carryOut(ctx context.Context, c *client.Client) error {
	for _, request := range p.workloads {
		created, err := c.CreateWorkload(ctx, request)
		if err != nil {
			return fmt.Errorf("create workload %s: %w", request.Name, overtaken(err, cluster.ErrExists))
		}
		p.recipes[request.Name] = created.ID
	}
	for _, request := range p.requests {
		created, err := p.createInstances(ctx, c, request)
		if err != nil {
			return fmt.Errorf("create instances of %s: %w", request.Workload, overtaken(err, cluster.ErrExists))
		}
		p.created = append(p.created, created...)
	}
	return nil
}

// createInstances names a workload of the file by its id: another one may have its name by now.
func (p *plan) createInstances(ctx context.Context, c *client.Client, request api.CreateInstances) ([]api.Instance, error) {
	name := request.Workload
	id, known := p.recipes[name]
	if !known {
		created, err := c.CreateInstances(ctx, request)
		return created, workloads.hint(ctx, c, name, err)
	}
	request.Workload = id
	created, err := c.CreateInstances(ctx, request)
	if errors.Is(err, cluster.ErrNotFound) {
		if _, gone := c.Workload(ctx, id); gone != nil {
			return nil, overtaken(gone, cluster.ErrNotFound)
		}
	}
	return created, err
}

// results are in the order of the file.
func (p *plan) results(dry bool) (list []applied) {
	add := func(kind, name string) {
		result := "unchanged"
		switch missing := p.missing[thing{kind, name}]; {
		case missing && dry:
			result = "missing"
		case missing:
			result = "created"
		}
		list = append(list, applied{kind, name, result})
	}
	for _, w := range p.manifest.Workloads {
		if w.Visibility == cluster.Public {
			list = append(list, applied{"workload", w.Name, "unchanged"})
			continue
		}
		add("workload", w.Name)
	}
	for _, name := range p.names {
		add("instance", name)
	}
	return list
}

// differences names the fields, as files have them, in which a workload is not as it is wanted: all
// that a request can say is compared, but for what it was found by.
func differences(wanted api.CreateWorkload, have api.Workload) (fields []string) {
	return differing("", reflect.ValueOf(wanted), reflect.ValueOf(have))
}

// foundBy are the fields by which a workload is found.
var foundBy = []string{"Name", "Visibility"}

func differing(at string, wanted, have reflect.Value) (fields []string) {
	for i := range wanted.NumField() {
		field := wanted.Type().Field(i)
		if at == "" && slices.Contains(foundBy, field.Name) {
			continue
		}
		name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		w, h := wanted.Field(i), have.FieldByName(field.Name)
		switch kind := w.Kind(); {
		case kind == reflect.Struct:
			fields = append(fields, differing(at+name+".", w, h)...)
		case (kind == reflect.Slice || kind == reflect.Map) && w.Len() == 0 && h.Len() == 0:
			// nil and empty are the same
		case !reflect.DeepEqual(w.Interface(), h.Interface()):
			fields = append(fields, at+name)
		}
	}
	return fields
}
