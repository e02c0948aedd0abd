package web

import (
	"cmp"
	"errors"
	"net/url"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/cluster/web/internal/specform"
)

// submitted returns the fields of the form, or of the query if there is no form.
func (r *request) submitted() url.Values {
	if r.Form == nil {
		return r.URL.Query()
	}
	return r.Form
}

// specFields returns the data of the templates in parts/fields.html.
func (r *request) specFields(w api.CreateWorkload, typed url.Values) (specform.Form, error) {
	secrets, errSecrets := r.secretNames()
	groups, errGroups := r.Client.SecurityGroups(r.Context())
	if errors.Is(errGroups, cluster.ErrNotFound) { // an older controller has none
		errGroups = nil
	}
	return specform.New(w, typed, secrets, mapped(groups, nouns.SecurityGroups.Name)), cmp.Or(errSecrets, errGroups)
}

func (r *request) secretNames() ([]string, error) {
	secrets, err := r.Client.Secrets(r.Context())
	return mapped(secrets, func(s api.Secret) string { return s.Name }), err
}

// applyFields changes a workload as the fields of those templates say.
func (r *request) applyFields(w *api.CreateWorkload) error { return specform.Apply(r.submitted(), w) }
