package web

import (
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
)

var domainPages = pagesOf(nouns.Domains, nounPages{
	word:     "domain",
	byID:     true, // several tenants may claim one name
	about:    "A domain lets this tenant's routes use a DNS name, and all names below it. An owner proves it with a TXT record, or an operator grants it.",
	example:  []string{"create", "domain", "example.org"},
	create:   "Add domain",
	watch:    []string{"route"},
	omit:     []string{"record", "value"},
	template: "domain.html",
}, itemHooks[api.Domain]{
	loss: lossOfDomain,
	more: func(r *request, _ api.Domain) (any, error) { return r.Client.Ingress(r.Context()) },
})

func lossOfDomain(d api.Domain) string {
	if d.State == api.DomainPending {
		return "The claim is withdrawn. A new one needs another TXT record."
	}
	return "The " + count(d.Routes, "route") + " below it will stop serving, and its certificates are deleted. " +
		"Another tenant may then get the name. The services keep running."
}

func newDomainForm(r *request) (page, error) {
	words := []string{"create", "domain", argument(r.text("name"), "NAME")}
	if r.Value("wildcard") != "" {
		words = append(words, "--wildcard")
	}
	title := "Claim a domain"
	if r.Caller.Operator {
		title = "Grant a domain to " + r.Tenant.Name
	}
	return domainPages.newForm(r, title, r.command(words...), nil)
}

func createDomain(r *request) (outcome, error) {
	d, err := r.Client.CreateDomain(r.Context(), api.CreateDomain{Name: r.text("name"), Wildcard: r.Value("wildcard") != ""})
	if d.State == api.DomainPending {
		return domainPages.done(r, d, "is waiting for its TXT record"), err
	}
	return domainPages.done(r, d, "is active"), err
}
