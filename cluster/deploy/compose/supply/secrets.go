package supply

import (
	"context"
	"errors"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/deploy/compose"
)

// keepsValue reports whether a secret stays as it is. A rollback changes none, because a password
// in an earlier version's labels may have been revoked since.
func (s *Supply) keepsValue(secret compose.Secret) bool {
	_, exists := s.secrets[secret.Name]
	return secret.Withheld || exists && s.options.Rollback != nil
}

// prepareSecrets has the controller compare the values in a plan, which writes nothing.
func (s *Supply) prepareSecrets(ctx context.Context) error {
	var secrets []compose.Secret
	for _, secret := range s.project.Secrets {
		if s.keepsValue(secret) {
			s.Changes = append(s.Changes, Change{"secret", secret.Name, api.PutUnchanged})
		} else {
			secrets = append(secrets, secret)
		}
	}
	if len(secrets) == 0 {
		return nil
	}
	var request api.PlanRequest
	for _, secret := range secrets {
		request.Secrets = append(request.Secrets, api.CreateSecret{Name: secret.Name, Project: s.name, SecretValue: client.SecretValue(secret.Value)})
	}
	plan, err := s.c.Plan(ctx, request)
	if err != nil {
		return err
	}
	var problems config.Errors
	for _, r := range plan.Refusals {
		if r.Index >= 0 && r.Index < len(secrets) {
			problems = append(problems, config.At(secrets[r.Index].Place, cluster.Wrap(&r.Problem, "secret %s", secrets[r.Index].Name)))
		}
	}
	switch {
	case len(problems) > 0:
		return problems
	case len(plan.Secrets) != len(secrets):
		return errors.New("the controller's plan is incomplete")
	}
	for n, result := range plan.Secrets {
		s.Changes = append(s.Changes, Change{"secret", secrets[n].Name, result})
		if result != api.PutUnchanged {
			s.Assumed.Secrets = append(s.Assumed.Secrets, request.Secrets[n])
		}
	}
	return nil
}

func (s *Supply) sendSecrets(ctx context.Context) error {
	for _, secret := range s.Assumed.Secrets {
		_, exists := s.secrets[secret.Name]
		if _, err := s.c.StoreSecret(ctx, secret, exists); err != nil {
			return cluster.Wrap(err, "store secret %s", secret.Name)
		}
	}
	return nil
}
