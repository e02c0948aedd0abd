package web

import (
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/sorting"
)

func ingressPage(r *request) (page, error) {
	if err := r.need("update-ingress"); err != nil {
		return page{}, err
	}
	ingress, err := r.Client.Ingress(r.Context())
	return page{template: "ingress.html", Title: "Ingress", Command: r.command("show", "ingress"), Data: ingress, watch: []string{"ingress"}}, err
}

// ingressSettings is the data of ingress-edit.html.
type ingressSettings struct {
	Stored           map[string]string // the text of each field
	Nodes            []option
	Chosen           []string // ids
	DefaultDirectory string
}

func ingressForm(r *request) (page, error) {
	if err := r.need("update-ingress"); err != nil {
		return page{}, err
	}
	ingress, err := r.Client.Ingress(r.Context())
	if err != nil {
		return page{}, err
	}
	form := ingressSettings{DefaultDirectory: cluster.DefaultACMEDirectory, Chosen: mapped(ingress.Nodes, func(n api.IngressNode) string { return n.ID })}
	form.Stored = map[string]string{
		"nodes":     nodeSet(form.Chosen),
		"proxies":   strings.Join(ingress.TrustedProxies, "\n"),
		"balancers": strings.Join(ingress.ProxyProtocol, "\n"),
		"terms":     nouns.Yes(ingress.AcceptedTerms),
		"email":     ingress.Email,
		"directory": ingress.ACMEDirectory,
		"ca":        ingress.ACMECA,
	}
	if ingress.Address.IsValid() {
		form.Stored["address"] = ingress.Address.String()
	}
	nodes, err := nouns.Nodes.List(r.Client, r.Context())
	sorting.Sort(nodes, nouns.ByName(nouns.Nodes.Name))
	for _, node := range nodes {
		form.Nodes = append(form.Nodes, option{node.ID, node.Hostname})
	}
	if r.Form = r.PostForm; r.Form.Has("was.nodes") {
		form.Chosen = r.Values("node")
	} else {
		r.Form = map[string][]string{} // the author of a link must not choose the CA
	}
	return page{
		template: "ingress-edit.html",
		Title:    "Ingress settings",
		Crumbs:   []link{{Title: "Ingress", Path: "/ingress"}},
		Command:  r.command("update", "ingress", "--node", "NODE", "--accept-terms", "--email", "ADDRESS"),
		Data:     form,
	}, err
}

func nodeSet(ids []string) string { return strings.Join(slices.Sorted(slices.Values(ids)), " ") }

// updateIngress sends only the fields that were edited.
func updateIngress(r *request) (outcome, error) {
	if err := r.need("update-ingress"); err != nil {
		return outcome{}, err
	}
	edited := func(name string) *string {
		if r.edited(name) {
			return new(r.text(name))
		}
		return nil
	}
	update := api.UpdateIngress{Address: edited("address"), Email: edited("email"), ACMEDirectory: edited("directory"), ACMECA: edited("ca")}
	if r.edited("terms") {
		update.AcceptTerms = new(r.Value("terms") != "")
	}
	if r.edited("proxies") {
		update.TrustedProxies = new(append([]string{}, r.lines("proxies")...))
	}
	if r.edited("balancers") {
		update.ProxyProtocol = new(append([]string{}, r.lines("balancers")...))
	}
	if nodeSet(r.Values("node")) != r.text("was.nodes") {
		update.Nodes = new(append([]string{}, r.Values("node")...))
	}
	switch {
	case update == api.UpdateIngress{}:
		return outcome{to: "/ingress", notice: "No setting was changed."}, nil
	case update.Nodes != nil && len(*update.Nodes) == 0 && !r.confirmed():
		return r.confirm(confirmation{
			Title:  "Disable the ingress?",
			Text:   "The routes of all tenants stop serving, and so does this web UI if the ingress serves it. Routes, domains and certificates are kept.",
			Button: "Disable the ingress",
			Cancel: "/ingress",
		})
	}
	_, err := r.Client.UpdateIngress(r.Context(), update)
	return outcome{to: "/ingress", notice: "The settings were saved."}, relabel(err, func(path string) string { return strings.ReplaceAll(path, "_", " ") + ": " })
}
