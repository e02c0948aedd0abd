package apiserver

import (
	"context"
	"net/http"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/state"
)

func (s *Server) registerSSHKeys(to audiences) {
	const tag = "ssh-keys"
	handle(s, to.oneTenant, operation("create-ssh-key", http.MethodPost, "/ssh-keys", "Store an SSH public key for use with virtual machines", tag), s.createSSHKey)
	serveNoun(s, to, state.SSHKeys, sshKeyOf)
}

func (s *Server) createSSHKey(ctx context.Context, in *creation[api.CreateSSHKey]) (api.SSHKey, error) {
	created, err := s.config.Controller.CreateSSHKey(ctx, scopeOf(ctx), in.Body.Name, in.Body.Key)
	return sshKeyOf(created), err
}

func sshKeyOf(k cluster.SSHKey) api.SSHKey {
	return api.SSHKey{ID: k.ID, Name: k.Name, Tenant: k.Tenant, Key: k.Key, Fingerprint: k.Fingerprint, Created: k.Created}
}
