package web

import (
	"cmp"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/sorting"
)

var grantPages = pagesOf(nouns.Grants, nounPages{
	word:     "grant",
	about:    "With a grant, an operator lets a tenant's containers use a directory or a device of a node, such as a media library or a GPU.",
	example:  []string{"create", "grant", "--help"},
	create:   "Create grant",
	watch:    []string{api.ChangeInstance, "service", api.ChangeJob},
	omit:     []string{"nodes", "mount points", "used by", "warnings"},
	template: "grant.html",
}, itemHooks[api.Grant]{
	buttons: func(r *request, g api.Grant) []button {
		return []button{{Label: "Change nodes", Path: r.Path("grants", g.Name, "edit"), operation: "update-grant"}}
	},
	loss: func(api.Grant) string { return "The tenant can no longer use it. No file on its nodes is changed." },
})

func (s *Site) grantRoutes() {
	grantPages.register(s)
	s.form("/new/grant", newGrantForm, createGrant)
	s.form("/grants/{ref}/edit", editGrantForm, editGrant)
}

type grantForm struct {
	Grant          api.Grant
	Nodes          []string // host names of those that run containers
	Added, Removed []string
}

func (r *request) grantForm(operation string) (form grantForm, err error) {
	if err := r.need(operation); err != nil {
		return form, err
	}
	nodes, err := r.Client.ForTenant("").Nodes(r.Context(), "")
	for _, n := range nodes {
		if slices.Contains(n.Kinds, cluster.KindContainer) && slices.Contains(n.Roles, cluster.Compute) {
			form.Nodes = append(form.Nodes, cmp.Or(n.Hostname, n.ID))
		}
	}
	sorting.Sort(form.Nodes, nouns.ByName(func(name string) string { return name }))
	form.Added, form.Removed = r.Form["node"], r.Form["remove"]
	return form, err
}

func (r *request) wantedGrant() api.CreateGrant {
	wanted := api.CreateGrant{Name: r.text("name"), Nodes: r.Form["node"], Shared: r.text("shared") != ""}
	if source := nouns.HostPath(r.text("source")); r.text("access") == "device" {
		wanted.Device = source
	} else {
		wanted.Directory, wanted.Writable = source, r.text("access") == "writable"
	}
	return wanted
}

// grantCommand appends a flag for each node, and --shared if the form has it.
func (r *request) grantCommand(words []string, flag string, nodes []string) string {
	for _, node := range nodes {
		words = append(words, flag, node)
	}
	if r.text("shared") != "" {
		words = append(words, "--shared")
	}
	return r.command(words...)
}

func newGrantForm(r *request) (page, error) {
	form, err := r.grantForm("create-grant")
	if err != nil {
		return page{}, err
	}
	wanted := r.wantedGrant()
	words := []string{"create", "grant", argument(wanted.Name, "media"), "--directory", cmp.Or(wanted.Directory, "/mnt/media")}
	if r.text("access") == "device" {
		words = append(words[:3], "--device", cmp.Or(wanted.Device, "/dev/dri"))
	} else if wanted.Writable {
		words = append(words, "--writable")
	}
	if len(wanted.Nodes) == 0 {
		wanted.Nodes = []string{"NODE"}
	}
	return grantPages.newForm(r, "Create a grant", r.grantCommand(words, "--node", wanted.Nodes), form)
}

func createGrant(r *request) (outcome, error) {
	g, err := r.Client.CreateGrant(r.Context(), r.wantedGrant())
	return grantPages.done(r, g, "was created"), err
}

func editGrantForm(r *request) (page, error) {
	form, err := r.grantForm("update-grant")
	if err != nil {
		return page{}, err
	}
	if form.Grant, err = grantPages.get(r); err != nil {
		return page{}, err
	}
	words, added := []string{"update", "grant", form.Grant.Name}, form.Added
	for _, node := range form.Removed {
		words = append(words, "--remove-node", node)
	}
	if len(added)+len(form.Removed) == 0 {
		added = []string{"NODE"}
	}
	return grantPages.itemForm(r, "edit", form.Grant, r.grantCommand(words, "--add-node", added), form), nil
}

func editGrant(r *request) (outcome, error) {
	update := api.UpdateGrant{Shared: r.text("shared") != "", AddNodes: r.Form["node"], RemoveNodes: r.Form["remove"]}
	g, err := r.Client.UpdateGrant(r.Context(), r.PathValue("ref"), update)
	return grantPages.done(r, g, "was saved"), err
}
