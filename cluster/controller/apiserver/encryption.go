package apiserver

import (
	"cmp"
	"context"
	"net/http"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

func (s *Server) registerEncryption(to audiences) {
	handle(s, to.operators, operation("get-encryption", http.MethodGet, "/encryption", "Show whether traffic between nodes is encrypted", "nodes"), s.getEncryption)
	handle(s, to.operators, operation("update-encryption", http.MethodPatch, "/encryption", "Begin to encrypt traffic between nodes, or decline that", "nodes"), s.updateEncryption)
}

func (s *Server) getEncryption(ctx context.Context, _ *struct{}) (shown api.Encryption, err error) {
	err = s.config.Controller.Read(ctx, func(r store.Reader) {
		shown = api.Encryption{
			State:     cmp.Or(state.EncryptionOf(r).Step, api.EncryptionOff),
			Obstacles: list(state.EncryptionObstacles(r)),
			Exposed:   list(state.ExposedNodes(r)),
		}
	})
	return shown, err
}

func (s *Server) updateEncryption(ctx context.Context, in *struct{ Body api.UpdateEncryption }) (api.Encryption, error) {
	if err := s.config.Controller.SetEncryption(ctx, in.Body.Enabled); err != nil {
		return api.Encryption{}, err
	}
	return s.getEncryption(ctx, nil)
}
