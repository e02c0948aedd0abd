package web

import (
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/sorting"
)

var secretPages = pagesOf(nouns.Secrets, nounPages{
	word:     "secret",
	about:    "A secret is a password or key that instances read from /run/secrets. Nobody can display it again.",
	example:  []string{"create", "secret", "db-password", "--file", "password.txt"},
	create:   "Create secret",
	watch:    []string{nouns.Singular(nouns.Services.Plural), nouns.Singular(nouns.Jobs.Plural), api.ChangeInstance, api.ChangeWorkload},
	template: "secret.html",
}, itemHooks[api.Secret]{
	buttons: func(r *request, s api.Secret) []button {
		return []button{{Label: "Change value", Path: r.Path("secrets", s.Name, "update"), operation: "update-secret"}}
	},
	loss: func(api.Secret) string { return "Its value cannot be recovered." },
	more: usesOfSecret,
})

// secretUses is the data of secret.html.
type secretUses struct {
	api.SecretUses
	Workloads []api.Workload // that list the secret; they do not prevent its deletion
}

func usesOfSecret(r *request, secret api.Secret) (any, error) {
	uses, err := r.Client.SecretUses(r.Context(), secret.ID)
	if err != nil {
		return nil, err
	}
	workloads, err := r.Client.Workloads(r.Context())
	workloads = slices.DeleteFunc(workloads, func(w api.Workload) bool { return !slices.Contains(w.Secrets, secret.Name) })
	sorting.SortStable(workloads, nouns.ByName(nouns.Workloads.Name))
	return secretUses{uses, workloads}, err
}

func (s *Site) secretRoutes() {
	secretPages.register(s)
	s.form("/new/secret", newSecretForm, createSecret)
	s.form("/secrets/{ref}/update", updateSecretForm, updateSecret)
}

func newSecretForm(r *request) (page, error) {
	command := r.command("create", "secret", argument(r.text("name"), "db-password"), "--file", "password.txt")
	p, err := secretPages.newForm(r, "Create a secret", command, nil)
	p.watch = nil // a preview would put the value into a URL
	return p, err
}

func updateSecretForm(r *request) (page, error) {
	if err := r.need("update-secret"); err != nil {
		return page{}, err
	}
	secret, err := secretPages.get(r)
	p := secretPages.itemForm(r, "update", secret, r.command("update", "secret", secret.Name, "--file", "password.txt"), nil)
	p.watch = nil
	return p, err
}

func createSecret(r *request) (outcome, error) {
	secret, err := r.Client.CreateSecret(r.Context(), r.text("name"), takeSecret(r))
	return secretPages.done(r, secret, "was created"), err
}

func updateSecret(r *request) (outcome, error) {
	secret, err := r.Client.UpdateSecret(r.Context(), r.PathValue("ref"), takeSecret(r))
	return secretPages.done(r, secret, "has the value that you entered"), err
}

// takeSecret removes the value from the form, so that no page shows it again. Browsers send each
// line break as CRLF.
func takeSecret(r *request) []byte {
	value := strings.ReplaceAll(r.Value("value"), "\r\n", "\n")
	r.Form.Del("value")
	return []byte(value)
}
