package web

import (
	"cmp"
	"math"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/sorting"
)

func (s *Site) createRoutes() {
	s.page("/create", chooseTenant)
	s.form("/create", createForm, createInstances)
	s.form("/create/container", containerForm, createContainer)
	s.form("/create/vm", vmForm, createVM)
}

// chooseTenant asks an operator whose instances to create.
func chooseTenant(r *request) (page, error) {
	if !r.Caller.Operator {
		return home(r)
	}
	tenants, err := r.Client.Tenants(r.Context())
	if len(tenants) == 1 {
		return page{redirect: pathIn(tenants[0].Name, "create")}, err
	}
	sorting.Sort(tenants, nouns.ByName(func(t api.Tenant) string { return t.Name }))
	return page{template: "create-tenant-first.html", Title: "Create instances", Section: "instances", Command: r.command("list", "tenants"), Data: tenants}, err
}

type createData struct {
	Workloads []api.Workload
	Chosen    api.Workload
	SSHKeys   []api.SSHKey
	Detached  []string // volumes with data
	Room      int      // instances of Chosen that fit into the quota; -1 without a limit
}

func createPage(r *request, template string) page {
	return page{
		template: template,
		Title:    "Create instances",
		Section:  "instances",
		Crumbs:   []link{{Title: "Instances", Path: r.Path("instances")}},
		watch:    []string{api.ChangeWorkload, api.ChangeInstance, api.ChangeVolume},
	}
}

func createForm(r *request) (page, error) {
	if err := r.need("create-instances"); err != nil {
		return page{}, err
	}
	var data createData
	var err error
	if data.Workloads, err = r.Client.Workloads(r.Context()); err != nil {
		return page{}, err
	}
	p := createPage(r, "create.html")
	if len(data.Workloads) == 0 {
		p.Data, p.Command = data, r.command("list", "workloads")
		return p, nil
	}
	if data.SSHKeys, err = r.Client.SSHKeys(r.Context()); err != nil {
		return page{}, err
	}
	quota, err := r.Client.Quota(r.Context(), r.Tenant.ID)
	if err != nil {
		return page{}, err
	}
	// The tenant's own come first, which is also how the API resolves a name.
	byName := nouns.ByName(func(w api.Workload) string { return w.Name })
	sorting.Sort(data.Workloads, func(a, b api.Workload) int { return cmp.Or(cmp.Compare(b.Tenant, a.Tenant), byName(a, b)) })
	wanted := r.text("workload")
	data.Chosen = data.Workloads[max(0, slices.IndexFunc(data.Workloads, func(w api.Workload) bool { return w.ID == wanted || w.Name == wanted }))]
	data.Room = room(quota, data.Chosen.Requirements)
	if data.Detached, err = r.detachedData(data.Chosen); err != nil {
		return page{}, err
	}
	ref := data.Chosen.Name
	if data.Workloads[slices.IndexFunc(data.Workloads, func(w api.Workload) bool { return w.Name == ref })].ID != data.Chosen.ID {
		ref = data.Chosen.ID
	}
	p.Data, p.Command = data, r.createCommand(ref, r.text("name"))
	return p, nil
}

// room is how many more instances with these requirements the quota allows, or -1 for any number.
func room(quota api.Quota, needs api.Requirements) int {
	fit := math.Inf(1)
	for name, each := range map[string]float64{
		api.QuotaInstances: 1,
		api.QuotaVCPUs:     needs.VCPUs,
		api.QuotaMemoryMiB: float64(needs.MemoryMiB),
		api.QuotaDiskMiB:   float64(needs.DiskMiB),
	} {
		if used, limit, limited := quotaOf(quota, name); limited && each > 0 {
			fit = min(fit, max(0, math.Floor((limit-used)/each+1e-6)))
		}
	}
	if fit > math.MaxInt32 {
		return -1
	}
	return int(fit)
}

func (r *request) createCommand(workload, name string) string {
	words := append([]string{"create", "instance", workload}, flags("--name", name)...)
	if count := r.text("count"); count != "1" {
		words = append(words, flags("--instances", count)...)
	}
	for _, repeated := range []struct {
		flag   string
		values []string
	}{{"--label", r.lines("labels")}, {"--ssh-key", r.Values("ssh-key")}, {"--volume", r.lines("volumes")}} {
		for _, value := range repeated.values {
			words = append(words, repeated.flag, value)
		}
	}
	return r.command(append(words, "--wait")...)
}

// instanceRequest reads the fields that all three forms have.
func (r *request) instanceRequest(workload string) (request api.CreateInstances, err error) {
	request = api.CreateInstances{Workload: workload, Name: r.text("name"), SSHKeyNames: r.Values("ssh-key")}
	if request.Count, err = strconv.Atoi(cmp.Or(r.text("count"), "1")); err != nil || request.Count < 1 {
		return request, invalid("the number of instances is %q; it must be a whole number, at least 1", r.text("count"))
	}
	if request.Labels, err = r.pairs("labels", "label"); err != nil {
		return request, err
	}
	for _, line := range r.lines("volumes") {
		volume, ok := nouns.ParseVolume(line)
		if !ok {
			return request, invalid("the volume %q must be %s", line, nouns.VolumeSyntax)
		}
		request.Volumes = append(request.Volumes, volume)
	}
	return request, nil
}

// pairs reads a text area with one KEY=VALUE on each line.
func (r *request) pairs(field, what string) (map[string]string, error) {
	pairs := map[string]string{}
	for line := range strings.Lines(r.Value(field)) {
		if strings.TrimSpace(line) == "" {
			continue
		}
		key, value, found := strings.Cut(strings.TrimSuffix(line, "\n"), "=")
		key = strings.TrimSpace(key)
		if _, twice := pairs[key]; twice {
			return nil, invalid("the %s %q is given twice; remove one", what, key)
		}
		if !found || key == "" {
			return nil, invalid("the %s %q must be KEY=VALUE, one on each line", what, strings.TrimSpace(line))
		}
		pairs[key] = value
	}
	return pairs, nil
}

func createInstances(r *request) (outcome, error) {
	request, err := r.instanceRequest(r.text("workload"))
	if err != nil {
		return outcome{}, err
	}
	return r.create(request)
}

func (r *request) create(request api.CreateInstances) (outcome, error) {
	created, err := r.Client.CreateInstances(r.Context(), request)
	switch {
	case err != nil:
		return outcome{}, err
	case len(created) == 0:
		return outcome{}, cluster.ErrUnavailable
	case len(created) == 1:
		return outcome{to: r.Path("instances", created[0].Name), notice: created[0].Name + " was created."}, nil
	}
	return outcome{to: r.Path("instances") + "?workload=" + url.QueryEscape(created[0].Workload), notice: count(len(created), "instance") + " were created."}, nil
}
