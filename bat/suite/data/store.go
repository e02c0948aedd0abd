package data

import (
	"context"
	"fmt"
	"strings"

	"github.com/ciaocloud/ciao/bat"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

const volumeMiB = 4

// store is an instance of the test's kind that stores a marker word on its volume and, if it is a
// VM, also on its root disk.
type store struct {
	api.Instance
	t      *bat.T
	tenant *bat.Tenant
}

// newStore starts the instance db with the volume notes in a new tenant.
func newStore(ctx context.Context, t *bat.T, word string) store {
	s := store{t: t, tenant: t.Tenant(ctx)}
	workload, mount := t.Cluster.WithBusybox(t.Sleeper("store")), api.InstanceVolume{Volume: "notes"}
	if t.Kind != cluster.KindVM {
		workload.Requirements.VCPUs, mount.Target = bat.ProbeVCPUs, "/mnt"
	}
	s.tenant.Workload(ctx, workload)
	s.tenant.Volume(ctx, api.CreateVolume{Name: mount.Volume, SizeMiB: volumeMiB})
	created := s.tenant.Create(ctx, api.CreateInstances{Workload: workload.Name, Name: "db", Volumes: []api.InstanceVolume{mount}})
	s.Instance = s.tenant.Active(ctx, created)[0]
	s.write(ctx, word)
	return s
}

// named waits until the tenant's instance with the given name is active, and returns it.
func (s store) named(ctx context.Context, name string) store {
	s.Instance = s.tenant.Active(ctx, []api.Instance{s.tenant.Get(ctx, name)})[0]
	return s
}

// ciao runs a command for the tenant, which must succeed.
func (s store) ciao(ctx context.Context, args ...string) bat.Said {
	return s.t.Ciao(ctx, s.tenant.ID, args...).Works(s.t, strings.Join(args, " "))
}

// run runs one line of a shell script, and returns its output.
func (s store) run(ctx context.Context, script string) string {
	if s.Kind == cluster.KindVM {
		return s.tenant.Type(ctx, s.Instance, script).Works(s.t, script).Out
	}
	said, err := s.tenant.Shell(ctx, s.Instance, script)
	s.t.Need(err, "execute a shell in %s", s.Name)
	return strings.TrimSpace(said.Works(s.t, script).Out)
}

func (s store) files() []string {
	if s.Kind == cluster.KindVM {
		return []string{"/root/word", "/dev/vdb"}
	}
	return []string{"/mnt/word"}
}

func (s store) write(ctx context.Context, word string) {
	script := fmt.Sprintf("for f in %s; do echo %s | dd of=$f conv=fsync || exit; done", strings.Join(s.files(), " "), word)
	if s.Kind == cluster.KindVM { // for the new file's directory
		script += "; sync"
	}
	s.run(ctx, script)
}

// has stops the test unless every copy of the marker equals word.
func (s store) has(ctx context.Context, word, when string) {
	for _, file := range s.files() {
		if got := s.run(ctx, "head -c 32 "+file+" | head -n 1"); got != word {
			s.t.Fatalf("%s, %s of %s has %q, expected %q", when, file, s.Name, got, word)
		}
	}
}

// undisturbed fails the test if the instance has restarted.
func (s store) undisturbed(ctx context.Context, by string) {
	if now := s.tenant.Get(ctx, s.ID); now.State != cluster.Active || now.Restarts != s.Restarts || !now.Changed.Equal(s.Changed) {
		s.t.Errorf("%s has disturbed the instance: it is %s since %s, after %d restarts", by, now.State, now.Changed, now.Restarts)
	}
}
