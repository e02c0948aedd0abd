package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/terraform-plugin-framework/diag"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/wait"
)

// A call is one request of OpenTofu about one resource.
type call struct {
	*client.Client // acts for the resource's tenant
	reporter
	ctx        context.Context
	provider   *ciaoProvider
	unfinished bool // the last update has failed
	// ref finds the resource. A creation sets it as soon as the resource exists, so that the state
	// has it even if a later step fails.
	ref string
}

// run calls f for the resource with the given values, and reports its error.
func (p *ciaoProvider) run(ctx context.Context, diagnostics *diag.Diagnostics, verb, noun string, v values, f func(*call) error) {
	x := &call{reporter: reporter{diagnostics: diagnostics, subject: subjectOf(noun, v), config: v}, provider: p, ref: as[string](v["id"])}
	if p.client == nil {
		x.failed(verb, errUnknownCluster)
		return
	}
	timeout := p.timeout
	if verb == "read" || verb == "import" {
		timeout = readTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	x.ctx, x.Client = ctx, p.client.ForTenant(cmp.Or(as[string](v["tenant_id"]), as[string](v["tenant"]), p.client.ActsFor()))
	if noun == "tenant" {
		x.Client = x.ForTenant("")
	} else if v["tenant"].IsKnown() {
		x.tenant = cmp.Or(as[string](v["tenant"]), p.client.ActsFor())
	}
	x.failed(verb, f(x))
}

func subjectOf(noun string, v values) string {
	return strings.TrimSpace(fmt.Sprintf("%s %.100s", noun, cmp.Or(as[string](v["name"]), as[string](v["id"]))))
}

// missing reports whether err says that a resource of that kind does not exist.
func missing(err error, noun string) bool {
	about, ok := errors.AsType[*cluster.RefError](err)
	return ok && about.Kind == noun && errors.Is(err, cluster.ErrNotFound)
}

// gone reports whether err proves that the resource was deleted, and otherwise returns an error.
// A missing tenant may also mean a withdrawn role, or another cluster.
func (x *call) gone(err error, noun string) (bool, error) {
	if missing(err, "tenant") {
		if caller, _ := x.Caller(x.ctx); !caller.Operator || noun != "tenant" {
			return false, fmt.Errorf("%w, or you have no role in it; check the cluster and your login, or use `tofu state rm` if it was deleted", err)
		}
	} else if !missing(err, noun) {
		return false, err
	}
	return true, nil
}

// poll calls done until it reports true. It waits for a controller that is away.
func (x *call) poll(what string, done func() (bool, error)) error {
	for pause := 10 * time.Millisecond; ; pause = min(2*pause, time.Second) {
		finished, err := done()
		if away := errors.Is(err, cluster.ErrUnavailable) || errors.Is(err, cluster.ErrTimeout); !away && (finished || err != nil) {
			return err
		}
		if wait.Sleep(x.ctx, pause) != nil {
			return cmp.Or(err, fmt.Errorf("stopped waiting until %s; `ciao status` shows what needs attention", what))
		}
	}
}

// awaitGone waits until a deleted resource no longer exists.
func awaitGone[T any](x *call, get func(context.Context, string) (T, error)) error {
	return x.poll("it is deleted", func() (bool, error) {
		_, err := get(x.ctx, x.ref)
		if errors.Is(err, cluster.ErrNotFound) {
			return true, nil
		}
		return false, err
	})
}

// try has the controller check a request without storing it, and shows its warnings. If the same
// run creates the tenant, an empty tenant stands in for it.
func (x *call) try(request api.PlanRequest) (api.Plan, error) {
	plan, err := x.Plan(x.ctx, request)
	if missing(err, "tenant") {
		request.NewTenant = standInTenant()
		if other, failure := x.ForTenant("").Plan(x.ctx, request); !errors.Is(failure, cluster.ErrPermission) {
			plan, err = other, failure
			plan.Warnings = nil // they would be about all that the stand-in lacks
		}
	}
	if len(plan.Warnings) > 0 {
		x.warn("needs a review", "%s", strings.Join(plan.Warnings, "\n"))
	}
	if len(plan.Refusals) > 0 {
		err = &plan.Refusals[0].Problem
	}
	return plan, err
}

func standInTenant() *api.PlannedTenant {
	return &api.PlannedTenant{CreateTenant: api.CreateTenant{Name: temporaryName("new"), PrivilegedContainers: true}}
}

func temporaryName(prefix string) string {
	return fmt.Sprintf("%.50s-%.12s", prefix, strings.ToLower(rand.Text()))
}

// tryShared is try for a resource that belongs to no tenant unless it is private.
func (x *call) tryShared(visibility cluster.Visibility, request api.PlanRequest) error {
	switch visibility {
	case "", cluster.Private:
	case cluster.Public:
		x.Client, request.NewTenant = x.ForTenant(""), standInTenant()
	default:
		return problem("visibility", "must be private or public")
	}
	return errorOf(x.try(request))
}

// errorOf drops the result of a call.
func errorOf[T any](_ T, err error) error { return err }

// convert copies the fields that two API types share.
func convert[To any](from any) (to To) {
	text, _ := json.Marshal(from)
	_ = json.Unmarshal(text, &to)
	return to
}

// without returns the items of a that b lacks.
func without[T comparable](a, b []T) []T {
	return slices.DeleteFunc(slices.Clone(a), func(item T) bool { return slices.Contains(b, item) })
}
