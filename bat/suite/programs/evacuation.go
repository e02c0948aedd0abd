package programs

import (
	"context"
	"slices"

	"github.com/ciaocloud/ciao/bat"
	"github.com/ciaocloud/ciao/bat/programs"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

func evacuation(ctx context.Context, t *bat.T) {
	t.NeedNodes(ctx, 2)
	tenant := t.Tenant(ctx)
	var servers []*server
	available := t.Kinds(ctx)
	for _, p := range all {
		for _, kind := range kinds {
			if slices.Contains(available, kind.Kind) {
				name := provide(ctx, t, tenant, p, kind.Kind, "programs")
				created := tenant.Create(ctx, api.CreateInstances{Workload: name, Name: name})
				servers = append(servers, &server{program: p, t: t, tenant: tenant, instance: created[0]})
			}
		}
	}
	each := func(do func(*server)) {
		var tasks []func()
		for _, s := range servers {
			tasks = append(tasks, func() { do(s) })
		}
		t.Together(tasks...)
	}
	each(func(s *server) {
		s.instance = tenant.Active(ctx, []api.Instance{s.instance})[0]
		s.await(ctx, "serves at first", s.ready)
	})

	first := servers[0].instance.Node
	t.UncordonAtEnd(first)
	if slices.Contains(available, cluster.KindContainer) {
		keepsImageVolumes(ctx, t, servers, first)
	}
	t.Ciao(ctx, "", "evacuate", first, "--discard-data", "--wait").Works(t, "evacuate their node")
	t.Ciao(ctx, "", "uncordon", first).Works(t, "uncordon the node")
	each(func(s *server) {
		now := tenant.Active(ctx, []api.Instance{s.instance})[0]
		if now.Node == first || !slices.Equal(now.Addresses, s.instance.Addresses) {
			t.Errorf("%s was at %v on %s, and is at %v on %s", now.Name, s.instance.Addresses, first, now.Addresses, now.Node)
		}
		s.keys = nil // discarded
		s.await(ctx, "serves on the next node", s.ready)
		s.stop(ctx)
		s.attach(ctx, s.Data)
		s.start(ctx)
		s.check(ctx, "on a volume")
	})

	second := servers[0].instance.Node
	t.UncordonAtEnd(second)
	if said := t.Ciao(ctx, "", "evacuate", second, "--wait"); said.Code != 4 {
		t.Errorf("evacuating a node with volumes ended with exit code %d, expected 4: %s", said.Code, said.Err)
	}
	each(func(s *server) {
		if now := tenant.Get(ctx, s.instance.ID); now.Node != second || now.Generation != s.instance.Generation || now.Restarts != s.instance.Restarts {
			t.Errorf("an instance with a volume was %+v, and is %+v", s.instance, now)
		}
		s.check(ctx, "on an evacuated node")
	})
}

// keepsImageVolumes checks that a plain evacuation leaves PostgreSQL's container, which has its
// rows in the image's VOLUME, running on its node.
func keepsImageVolumes(ctx context.Context, t *bat.T, servers []*server, node string) {
	db := servers[slices.IndexFunc(servers, func(s *server) bool {
		return s.Program == programs.PostgreSQL && s.instance.Kind == cluster.KindContainer
	})]
	db.check(ctx, "in its VOLUME")
	t.Ciao(ctx, "", "evacuate", node, "--wait").Refuses(t, "a node with VOLUME data", 4, "--discard-data")
	if now := db.tenant.Get(ctx, db.instance.ID); now.Node != node || now.Generation != db.instance.Generation {
		t.Errorf("an instance with VOLUME data was %+v, and is %+v", db.instance, now)
	}
	db.check(ctx, "after a plain evacuation")
}
