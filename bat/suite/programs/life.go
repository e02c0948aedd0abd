package programs

import (
	"context"
	"sync"

	"github.com/ciaocloud/ciao/bat"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

func keepsData(ctx context.Context, t *bat.T, p program) {
	tenant := t.Tenant(ctx)
	name := provide(ctx, t, tenant, p, t.Kind, "")
	created := tenant.Active(ctx, tenant.Create(ctx, api.CreateInstances{Workload: name, Name: name}))
	s := &server{program: p, t: t, tenant: tenant, instance: created[0]}
	s.check(ctx, "at first")

	s.withClient(ctx, func() { s.stop(ctx) })
	s.start(ctx)
	s.check(ctx, "after a stop")

	s.crash(ctx)
	s.check(ctx, "after a crash")

	s.stop(ctx)
	s.attach(ctx, "/mnt/extra")
	s.start(ctx)
	tenant.Inside(ctx, s.instance, bat.Step{Name: "the volume is mounted and writable", Script: "grep -q ' /mnt/extra ' /proc/mounts && touch /mnt/extra/file"})
	s.check(ctx, "with a volume")

	s.stop(ctx)
	_, err := tenant.API.DetachVolume(ctx, name)
	t.Need(err, "detach the volume")
	s.start(ctx)
	tenant.Inside(ctx, s.instance, bat.Refused("the volume is gone", "test -e /mnt/extra/file"))
	s.check(ctx, "without the volume")
}

// withClient calls do while a client is connected, if the program has such a client.
func (s *server) withClient(ctx context.Context, do func()) {
	if s.hold != "" {
		var client sync.WaitGroup
		defer client.Wait()
		holding, cancel := context.WithCancel(ctx)
		defer cancel()
		instance := s.instance
		client.Go(func() { _, _ = s.tenant.Shell(holding, instance, s.hold) }) // it ends with an error
		s.await(ctx, "has a client", s.held)
	}
	do()
}

// crash kills all processes of the server, and waits until its node has restarted it.
func (s *server) crash(ctx context.Context) {
	before := s.tenant.Get(ctx, s.instance.ID).Restarts
	said, err := s.tenant.Shell(ctx, s.instance, "kill -9 -1") // the shell may end with the instance
	s.t.Logf("kill -9 -1: %+v, %v", said, err)
	s.tenant.Await(ctx, []api.Instance{s.instance}, bat.LaunchTime, func(now api.Instance, _ bool) (bool, error) {
		return now.Restarts > before && now.State == cluster.Active, nil
	})
}
