package web

import (
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/nouns"
)

var sshKeyPages = nounPages[api.SSHKey]{
	Noun:    nouns.SSHKeys,
	word:    "SSH key",
	about:   "Store your public key once, and choose it when you create a VM.",
	example: []string{"create", "ssh-key", "laptop", "--file", "id_ed25519.pub"},
	create:  "Add SSH key",
	loss: func(api.SSHKey) string {
		return "New instances can no longer use it. Instances that were created with it still accept it."
	},
}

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
	// A private key goes no further, and is the one input that a refused form does not show again.
	if _, _, err := cluster.ParseSSHKey(r.Value("key")); err != nil {
		if strings.Contains(r.Value("key"), "PRIVATE KEY") || strings.Contains(r.Value("key"), "Private-Lines") {
			r.Form.Del("key")
		}
		return outcome{}, err
	}
	key, err := r.Client.CreateSSHKey(r.Context(), api.CreateSSHKey{Name: r.text("name"), Key: r.Value("key")})
	return sshKeyPages.done(r, key, "was added"), err
}
