package web

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/sorting"
)

var externalIPPages = pagesOf(nouns.ExternalIPs, nounPages{
	word:       "external IP",
	about:      "An external IP makes an instance or a service reachable from outside, at an address that you can move to another one.",
	example:    []string{"create", "external-ip"},
	create:     "Get external IP",
	deleteVerb: "Release",
}, itemHooks[api.ExternalIP]{
	buttons: func(r *request, e api.ExternalIP) []button {
		if target := cmp.Or(e.InstanceID, e.ServiceID); target != "" {
			return []button{{Label: "Detach", Path: r.Path("external-ips", e.Address.String(), "detach") + "?from=" + target, Post: true, operation: "detach-external-ip"}}
		}
		return []button{{Label: "Attach", Path: r.Path("external-ips", e.Address.String(), "attach"), Class: "primary", operation: "attach-external-ip"}}
	},
	loss: func(e api.ExternalIP) string {
		return "The address returns to the pool " + e.Pool + ", and another tenant may get it. Remove DNS records that point to it first."
	},
})

func (s *Site) externalIPRoutes() {
	externalIPPages.register(s)
	s.form("/new/external-ip", newExternalIPForm, createExternalIP)
	s.form("/external-ips/{ref}/attach", attachExternalIPForm, attachExternalIP)
	s.action("/t/{tenant}/external-ips/{ref}/detach", detachExternalIP, externalIPPages.detail)
}

// externalIPForm is the data of new-external-ip.html.
type externalIPForm struct {
	Spare     []api.ExternalIP // the tenant's unattached addresses, if the form is for an instance
	Pools     []api.Pool
	Source    string // the chosen address or pool
	Instances []string
	Left      int
}

func newExternalIPForm(r *request) (p page, err error) {
	form, instance := externalIPForm{Left: r.quotaLeft(api.QuotaExternalIPs)}, r.text("instance")
	if form.Pools, err = r.Client.Pools(r.Context()); err != nil {
		return p, err
	}
	sorting.Sort(form.Pools, nouns.ByName(nouns.Pools.Name))
	if form.Instances, err = r.suggestedTargets(); err != nil {
		return p, err
	}
	if i := slices.IndexFunc(form.Pools, func(p api.Pool) bool { return p.Free > 0 }); i >= 0 {
		form.Source = form.Pools[i].Name
	}
	if instance == "" {
		form.Source = r.text("source", form.Source)
		return externalIPPages.newForm(r, "Get an external IP", r.command("create", "external-ip", argument(form.Source, "POOL")), form)
	}
	if form.Spare, err = r.Client.ExternalIPs(r.Context()); err != nil {
		return p, err
	}
	form.Spare = slices.DeleteFunc(form.Spare, func(e api.ExternalIP) bool { return e.State != cluster.ExternalReserved })
	sorting.Sort(form.Spare, nouns.ExternalIPs.Order)
	if form.Spare = form.Spare[:min(len(form.Spare), pageSize)]; len(form.Spare) > 0 {
		form.Source = form.Spare[0].Address.String()
	}
	form.Source = r.text("source", form.Source)
	return externalIPPages.newForm(r, "Attach an external IP", r.command("attach", "external-ip", argument(form.Source, "POOL"), argument(instance, "INSTANCE")), form)
}

func createExternalIP(r *request) (outcome, error) {
	source, instance := r.text("source"), r.text("instance")
	if _, err := netip.ParseAddr(source); err == nil {
		return attachAddress(r, source)
	}
	address, err := r.Client.CreateExternalIP(r.Context(), api.CreateExternalIP{Pool: source, Instance: instance})
	if instance == "" {
		return externalIPPages.done(r, address, "is reserved"), err
	}
	return externalIPPages.done(r, address, "is being attached to "+cmp.Or(address.Instance, address.Service)), err
}

// suggestedTargets are the names of services and instances that an address can be attached to.
func (r *request) suggestedTargets() ([]string, error) {
	services, err := r.Client.Services(r.Context())
	if err != nil {
		return nil, err
	}
	instances, err := r.suggestedInstances()
	return append(mapped(services[:min(len(services), pageSize)], func(s api.Service) string { return s.Name }), instances...), err
}

func attachExternalIPForm(r *request) (page, error) {
	if err := r.need("attach-external-ip"); err != nil {
		return page{}, err
	}
	address, err := externalIPPages.get(r)
	if err != nil {
		return page{}, err
	}
	instances, err := r.suggestedTargets()
	command := r.command("attach", "external-ip", address.Address.String(), argument(r.text("instance"), "INSTANCE"))
	return externalIPPages.itemForm(r, "attach", address, command, map[string]any{"Instances": instances}), err
}

func attachExternalIP(r *request) (outcome, error) { return attachAddress(r, r.PathValue("ref")) }

func attachAddress(r *request, ref string) (outcome, error) {
	address, err := r.Client.AttachExternalIP(r.Context(), ref, r.text("instance"))
	return externalIPPages.done(r, address, "is being attached to "+cmp.Or(address.Instance, address.Service)), err
}

func detachExternalIP(r *request) (outcome, error) {
	address, err := r.Client.ExternalIP(r.Context(), r.PathValue("ref"))
	if err = cmp.Or(err, r.sameInstance(cmp.Or(address.InstanceID, address.ServiceID))); err != nil {
		return outcome{}, err
	}
	address, err = r.Client.DetachExternalIP(r.Context(), r.PathValue("ref"))
	return externalIPPages.done(r, address, "is being detached"), err
}
