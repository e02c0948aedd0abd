package web

import (
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
)

var sshKeyPages = pagesOf(nouns.SSHKeys, nounPages{
	word:    "SSH key",
	about:   "Store your public key once, and choose it when you create a VM.",
	example: []string{"create", "ssh-key", "laptop", "--file", "id_ed25519.pub"},
	create:  "Add SSH key",
}, itemHooks[api.SSHKey]{
	loss: func(api.SSHKey) string {
		return "New instances can no longer use it. Instances that were created with it still accept it."
	},
})

func (s *Site) sshKeyRoutes() {
	sshKeyPages.register(s)
	s.form("/new/ssh-key", newSSHKeyForm, createSSHKey)
}

func newSSHKeyForm(r *request) (page, error) {
	command := r.command("create", "ssh-key", argument(r.text("name"), "laptop"), "--file", "id_ed25519.pub")
	p, err := sshKeyPages.newForm(r, "Add an SSH key", command, nil)
	p.watch = nil // a preview would put the key into a URL
	return p, err
}

func createSSHKey(r *request) (outcome, error) {
	if _, _, err := cluster.ParseSSHKey(r.Value("key")); err != nil {
		r.dropPrivateKey("key")
		return outcome{}, err
	}
	key, err := r.Client.CreateSSHKey(r.Context(), api.CreateSSHKey{Name: r.text("name"), Key: r.Value("key")})
	return sshKeyPages.done(r, key, "was added"), err
}

// dropPrivateKey empties a field that holds a private key, so that a refused form does not show it.
func (r *request) dropPrivateKey(field string) (dropped bool) {
	text := r.Value(field)
	if dropped = strings.Contains(text, "PRIVATE KEY") || strings.Contains(text, "Private-Lines"); dropped {
		r.Form.Del(field)
	}
	return dropped
}

// publicKeys reads a text area with one key on each line.
func (r *request) publicKeys(field string) (keys []string, err error) {
	lines := r.lines(field)
	if text := r.Value(field); r.dropPrivateKey(field) {
		lines = []string{text} // the parser recognizes it as a whole
	}
	for _, line := range lines {
		key, _, err := cluster.ParseSSHKey(line)
		if err != nil {
			return nil, err
		}
		keys = append(keys, key)
	}
	return keys, nil
}
