package deploy

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/config"
)

func repositoryRequest(r config.Repository) api.CreateRepository {
	return api.CreateRepository{Name: r.Name, Address: r.Address, RepositorySettings: api.RepositorySettings{
		Password:    r.Password,
		Credentials: (*api.S3Credentials)(r.Credentials),
		CA:          r.CA,
		Schedule:    &r.Schedule,
		TimeZone:    &r.TimeZone,
		Keep:        &r.Keep,
	}}
}

// checkRepositories asks the controller what differs, because no response contains the secrets.
func (p *Plan) checkRepositories(ctx context.Context) error {
	var request api.PlanRequest
	for _, r := range p.files.Repositories {
		request.Repositories = append(request.Repositories, repositoryRequest(r))
	}
	if request.Repositories == nil {
		return nil
	}
	steps, err := p.client.Plan(ctx, request)
	if err != nil {
		return &UnchangedError{fmt.Errorf("repositories: %w", err)}
	}
	p.relay(steps)
	var problems config.Errors
	for _, r := range steps.Refusals {
		if within(r.Index, request.Repositories) {
			problems = append(problems, p.files.InRepository(r.Index, keyOf(r.Problem), cluster.Wrap(&r.Problem, "repository %s", request.Repositories[r.Index].Name)))
		}
	}
	if p.repositories = steps.Repositories; len(problems) == 0 && len(p.repositories) != len(request.Repositories) {
		return &UnchangedError{errors.New("the controller's plan is incomplete")}
	}
	return Unchanged(problems)
}

// supplyRepositories creates and updates the repositories. It never takes one over.
func (p *Plan) supplyRepositories(ctx context.Context) (err error) {
	for n, step := range p.repositories {
		var r api.Repository
		switch request := repositoryRequest(p.files.Repositories[n]); step.Result {
		case api.PutCreated:
			r, err = p.client.CreateRepository(ctx, request)
		case api.PutChanged:
			// Secrets are tried on the repository, which a change of the other settings does not
			// need.
			if !slices.ContainsFunc(step.Fields, func(key string) bool { return strings.HasSuffix(key, "_file") }) {
				request.Password, request.Credentials, request.CA = nil, nil, nil
			}
			r, err = p.client.UpdateRepository(ctx, request.Name, api.UpdateRepository{RepositorySettings: request.RepositorySettings})
		default:
			r, err = p.client.Repository(ctx, request.Name)
		}
		if err != nil {
			return p.files.InRepository(n, "", client.Overtaken(err, cluster.ErrExists))
		}
		if step.Result != api.PutUnchanged {
			p.done++
		}
		if slices.Contains(step.Fields, "schedule") && r.Schedule == "" {
			p.options.Observer.Send(Warning{"repository " + r.Name + " has no schedule any more, because the manifest gives none; it gets only manual backups"})
		}
		if r.ReadOnly {
			p.options.Observer.Send(Warning{fmt.Sprintf(
				"repository %s is attached read-only, so it gets no backups; if no other cluster writes to it, run `ciao update repository %[1]s --take-over`", r.Name)})
		}
	}
	return nil
}
