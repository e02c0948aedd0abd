package apiserver

import (
	"context"
	"fmt"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/data/backup"
	"github.com/ciaocloud/ciao/cluster/controller/data/clusterbackup"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/usecase"
)

// createClusterRepository requires an operator, and proof of root access on the controller's
// machine.
func (s *Server) createClusterRepository(ctx context.Context, request api.CreateRepository) (cluster.Repository, error) {
	switch err := operator(ctx); {
	case err != nil:
		return cluster.Repository{}, err
	case scopeOf(ctx) != usecase.Operator:
		return cluster.Repository{}, fmt.Errorf("%w: the cluster's repository belongs to no tenant; omit --tenant", cluster.ErrInvalid)
	case s.config.ClusterBackups == nil:
		return cluster.Repository{}, fmt.Errorf("%w: nodes cannot reach this controller; set controller.address in the cluster file", cluster.ErrUnavailable)
	}
	proof := request.Proof
	request.Proof = ""
	if err := s.config.ClusterBackups.CheckProof(request, proof); err != nil {
		return cluster.Repository{}, err
	}
	return s.config.ClusterBackups.Create(ctx, request.Name, request.Address, settingsOf(request.RepositorySettings))
}

// clusterRepository returns the cluster repository that a request names, if any. Only operators can
// see those.
func (s *Server) clusterRepository(ctx context.Context, ref string) (cluster.Repository, bool) {
	r, err := usecase.FindRow(ctx, s.config.Controller, state.Repositories, scopeOf(ctx), ref)
	return r, err == nil && r.Tenant == usecase.Operator && s.config.ClusterBackups != nil
}

func (s *Server) updateClusterRepository(ctx context.Context, r cluster.Repository, in *updateRepository, settings backup.Settings) (cluster.Repository, error) {
	request := in.Body
	request.Proof = ""
	if err := repositoryMatches(in.Matching)(r); err != nil {
		return r, err
	}
	if clusterbackup.HasSecrets(settings) {
		if err := s.config.ClusterBackups.CheckProof(request, in.Body.Proof); err != nil {
			return r, err
		}
	}
	return s.config.ClusterBackups.Update(ctx, r, settings, request.TakeOver)
}

func (s *Server) settleStore(ctx context.Context, _ *struct{}) error {
	if s.config.ClusterBackups != nil {
		if err := s.config.ClusterBackups.CheckMounts(ctx); err != nil {
			return err
		}
	}
	return s.config.Controller.SettleStore(ctx)
}
