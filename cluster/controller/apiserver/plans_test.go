package apiserver_test

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Pruning frees a service's port and quota for its successor, but needs force for a VM's disk.
func TestPlanPrunes(t *testing.T) {
	a := apiservertest.New(t)
	ctx, owner := t.Context(), a.Client(a.Tenant(apiservertest.Blue))
	recipe := sleeper("web")
	recipe.Ports = []api.PortSpec{{Port: 80, Published: 80}}
	put := api.PutService{Workload: "web", Recipe: &recipe, Project: "shop"}
	sure(owner.PutService(ctx, "old", put))(t)
	sure(a.Client(a.Operator()).UpdateQuota(ctx, "blue", api.UpdateQuota{Limits: map[string]string{"instances": "1"}}))(t)
	a.Change(func(tx store.Tx) error { // as if the loop had created it, and a VM had run
		s, err := state.Services.Find(tx, apiservertest.Blue, "old")
		if err == nil {
			err = a.Controller.Site().AdmitMember(tx, s, cluster.Instance{Number: 1, Spec: s.Current.Spec}, false)
		}
		i, missing := state.Instances.Find(tx, apiservertest.Blue, "old-1")
		i.Kind, i.Node, i.Bound = cluster.KindVM, "node", true
		return errors.Join(err, missing, state.Instances.Put(tx, i))
	})
	request := api.PlanRequest{Prune: "shop", Services: []api.PlannedService{{Name: "new", PutService: put}}}
	if plan := sure(owner.Plan(ctx, request))(t); len(plan.Refusals) != 1 || !strings.Contains(plan.Refusals[0].Problem.Detail, "disk of instance old-1") {
		t.Errorf("without force, the plan is %+v", plan)
	}
	request.Force = true
	if plan := sure(owner.Plan(ctx, request))(t); len(plan.Prune) != 1 || plan.Prune[0].Name != "old" || plan.Services[0].Result != api.PutCreated {
		t.Errorf("with force, the plan is %+v", plan)
	}
}

func TestPlanKeepsTheWorkloadsOfOthers(t *testing.T) {
	a := apiservertest.New(t)
	ctx, owner := t.Context(), a.Client(a.Tenant(apiservertest.Blue))
	sure(owner.CreateWorkload(ctx, sleeper("unused")))(t)
	sure(owner.CreateWorkload(ctx, sleeper("plain")))(t)
	sure(owner.CreateInstances(ctx, api.CreateInstances{Workload: "plain", Name: "mine"}))(t)
	sure(owner.PutService(ctx, "blog", api.PutService{Workload: "theirs", Recipe: new(sleeper("theirs")), Project: "blog"}))(t)
	sure(owner.PutService(ctx, "shop", api.PutService{Workload: "shared", Recipe: new(sleeper("shared")), Project: "shop"}))(t)
	sure(owner.PutService(ctx, "guest", api.PutService{Workload: "shared", Project: "blog"}))(t)
	for workload, user := range map[string]string{"unused": "", "shared": "", "plain": "instance mine", "theirs": "service blog"} {
		recipe := sleeper(workload)
		recipe.Description = "edited"
		request := api.PlanRequest{Recipes: []api.CreateWorkload{recipe}, Services: []api.PlannedService{{Name: "new", PutService: api.PutService{Workload: workload, Project: "shop"}}}}
		if got := sure(owner.Plan(ctx, request))(t).Refusals; (len(got) > 0) != (user != "") || user != "" && !strings.Contains(got[0].Problem.Detail, user) {
			t.Errorf("editing workload %s: %+v", workload, got)
		}
		request.TakeOver = true
		if got := sure(owner.Plan(ctx, request))(t).Refusals; len(got) > 0 {
			t.Errorf("taking over workload %s: %+v", workload, got)
		}
	}
}

func TestPutKeepsProjectsApart(t *testing.T) {
	a := apiservertest.New(t)
	ctx, owner := t.Context(), a.Client(a.Tenant(apiservertest.Blue))
	refused := func(text string) func(api.Applied, error) {
		return func(_ api.Applied, err error) {
			t.Helper()
			if err == nil || !strings.Contains(err.Error(), text) {
				t.Errorf("the error is %v, want one with %q", err, text)
			}
		}
	}
	job := api.PutJob{Workload: "backup", Recipe: new(sleeper("backup")), JobSpec: cluster.JobSpec{Project: "shop"}}
	sure(owner.PutJob(ctx, "backup", job))(t)
	service := api.PutService{Workload: "backup", Project: "shop"}
	sure(owner.PutService(ctx, "shop", service))(t)

	other := sleeper("backup")
	other.Description = "another"
	refused("named shop uses it")(owner.PutJob(ctx, "blog", api.PutJob{Workload: "backup", Recipe: &other}))
	blog := api.PutService{Workload: "backup", Recipe: &other, Project: "blog"}
	refused("named shop uses it")(owner.PutService(ctx, "blog", blog))
	blog.TakeOver = true
	sure(owner.PutService(ctx, "blog", blog))(t)

	job.Recipe, job.Retries = nil, 3
	refused("of project blog")(owner.PutJob(ctx, "backup", job))
	refused("of project blog")(owner.PutService(ctx, "shop", service))
	job.TakeOver = true
	sure(owner.PutJob(ctx, "backup", job))(t)
}

// BenchmarkPlan plans a manifest of 1,000 services, each with its own workload. They have no
// project, because one subnet cannot hold their 10,000 instances.
func BenchmarkPlan(b *testing.B) {
	a := apiservertest.New(b)
	ctx, operator := b.Context(), a.Client(a.Operator())
	owner := operator.ForTenant(sure(operator.CreateTenant(ctx, api.CreateTenant{Name: "large", SubnetBits: 16}))(b).ID)
	var request api.PlanRequest
	for n := range 1000 {
		name := fmt.Sprint("web", n)
		recipe := sleeper(name)
		recipe.OnExit = cluster.RestartAlways // as in the requests of `ciao apply`
		request.Recipes = append(request.Recipes, recipe)
		request.Services = append(request.Services, api.PlannedService{Name: name, PutService: api.PutService{Workload: name, Count: new(10)}})
	}
	plan := func(b *testing.B) {
		for b.Loop() {
			if plan := sure(owner.Plan(ctx, request))(b); len(plan.Refusals) > 0 {
				b.Fatal(plan.Refusals[0].Problem.Detail)
			}
		}
	}
	b.Run("all-new", plan)
	for n, s := range request.Services {
		s.Recipe = &request.Recipes[n]
		sure(owner.PutService(ctx, s.Name, s.PutService))(b)
	}
	request.Recipes[0].Image = "other"
	b.Run("one-image", plan)
}

// A service's instances do not exist yet when the next service is planned or stored.
func TestServicesLeaveEachOtherAddresses(t *testing.T) {
	a := apiservertest.New(t)
	ctx, owner := t.Context(), a.Client(a.Tenant(apiservertest.Blue))
	put := func(name, project string) error {
		_, err := owner.PutService(ctx, name, api.PutService{Workload: name, Recipe: new(sleeper(name)), Count: new(150), Project: project})
		return err
	}
	if err := errors.Join(put("a", "shop"), put("b", "")); err != nil {
		t.Fatal(err)
	}
	first, second := sure(owner.Service(ctx, "a"))(t).Address, sure(owner.Service(ctx, "b"))(t).Address
	if netip.PrefixFrom(first, cluster.DefaultSubnetBits).Contains(second) {
		t.Errorf("%s and %s are in one subnet, which cannot hold both services", first, second)
	}
	if err := put("c", "shop"); !errors.Is(err, cluster.ErrNoCapacity) {
		t.Errorf("a project that outgrows its subnet: got %v, want a refusal", err)
	}
}

func TestPlanForNewTenant(t *testing.T) {
	a := apiservertest.New(t)
	ctx, operator := t.Context(), a.Client(a.Operator())
	request := api.PlanRequest{
		NewTenant: &api.PlannedTenant{CreateTenant: api.CreateTenant{Name: "red"}, Limits: map[string]string{"volumes": "1"}},
		Volumes:   []api.CreateVolume{{Name: "first", SizeMiB: 1}, {Name: "second", SizeMiB: 1}},
	}
	if got := sure(operator.Plan(ctx, request))(t).Refusals; len(got) != 1 || got[0].Index != 1 || !errors.Is(&got[0].Problem, cluster.ErrOverQuota) {
		t.Errorf("the refusals are %+v, want the second volume over the quota", got)
	}
	if _, err := operator.Tenant(ctx, "red"); !errors.Is(err, cluster.ErrNotFound) {
		t.Errorf("reading the tenant after the plan: %v", err)
	}
	request.NewTenant.ID = apiservertest.Green
	if _, err := a.Client(a.Tenant(apiservertest.Blue)).Plan(ctx, request); !errors.Is(err, cluster.ErrPermission) {
		t.Errorf("an owner's plan: %v", err)
	}
	if got := sure(operator.Plan(ctx, request))(t).Refusals; len(got) != 1 || !errors.Is(&got[0].Problem, cluster.ErrExists) {
		t.Errorf("with a taken id, the refusals are %+v", got)
	}
}
