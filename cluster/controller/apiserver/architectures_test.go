package apiserver_test

import (
	"bytes"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/controller/usecase"
	"github.com/ciaocloud/ciao/cluster/internal/imagearchive/archivetest"
)

// mixedCluster has a real scheduler and real launchers. Its first node has this machine's
// architecture.
type mixedCluster struct {
	*testing.T
	api        *apiservertest.API
	c          *client.Client
	own, other cluster.Architecture
}

func newMixedCluster(t *testing.T) mixedCluster {
	t.Parallel()
	a := apiservertest.NewCluster(t)
	m := mixedCluster{t, a, a.Client(a.Tenant(apiservertest.Blue)), cluster.AMD64, cluster.ARM64}
	if runtime.GOARCH == "arm64" {
		m.own, m.other = m.other, m.own
	}
	return m
}

// await waits for an instance whose name has a prefix, in a state and on an architecture.
func (m mixedCluster) await(prefix string, state cluster.State, a cluster.Architecture) (found cluster.Instance) {
	m.Helper()
	m.api.Until(fmt.Sprint(prefix, " is ", state, " on ", a), func() bool {
		all, _, _ := m.api.Controller.Instances(m.Context(), apiservertest.Blue, usecase.InstanceFilter{})
		return slices.ContainsFunc(all, func(i cluster.Instance) bool {
			n, _ := m.api.Controller.Node(m.Context(), i.Node)
			found = i
			return strings.HasPrefix(i.Name, prefix) && i.State == state && i.Node != "" && n.Architecture == a
		})
	})
	return found
}

func (m mixedCluster) run(w api.CreateWorkload) error {
	sure(m.c.CreateWorkload(m.Context(), w))(m.T)
	_, err := m.c.CreateInstances(m.Context(), api.CreateInstances{Workload: w.Name, Name: w.Name})
	return err
}

func (m mixedCluster) says(err error, text string) {
	m.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		m.Errorf("the error %v does not say %q", err, text)
	}
}

func TestPlacementFollowsUploads(t *testing.T) {
	m := newMixedCluster(t)
	upload := func(name string, declared cluster.Architecture, content []byte) (api.Image, error) {
		sure(m.c.CreateImage(t.Context(), api.CreateImage{Name: name, Bytes: int64(len(content)), Architecture: declared}))(t)
		return m.c.UploadImage(t.Context(), name, 0, bytes.NewReader(content))
	}
	archive := archivetest.Docker(t, archivetest.Image{Architecture: string(m.other), Layers: [][]byte{archivetest.Files{}.Tar(t)}})
	_, err := upload("app", "", archive)
	if m.says(err, "add --arch "+string(m.other)); cluster.CauseOf(err) != cluster.CauseArchitecture {
		t.Error("the refusal has lost its cause")
	}
	sure(upload("disk", m.other, make([]byte, 512)))(t)
	vm := api.CreateWorkload{Name: "early", Kind: cluster.KindVM, Volumes: []api.VolumeSpec{{Image: "disk"}}}
	m.says(m.run(vm), "ask an operator for an "+string(m.other)+" node")

	m.api.AddNodeOf(m.other)
	sure(upload("app", "", archive))(t)
	app := api.CreateWorkload{Name: "app", Kind: cluster.KindContainer, Image: "app"}
	vm.Name = "vm"
	sure(0, errors.Join(m.run(app), m.run(vm)))(t)
	m.await("app", cluster.Active, m.other)
	vm.Name, vm.Volumes, vm.Requirements.Node = "blank", []api.VolumeSpec{{Volume: "blank"}}, m.await("vm", cluster.Active, m.other).Node
	if sure(m.c.CreateVolume(t.Context(), api.CreateVolume{Name: "blank", SizeMiB: 1}))(t); m.other == cluster.ARM64 {
		m.says(m.run(vm), "set requirements.architecture")
	}
	app.Name, app.Requirements.Architecture = "contrary", m.own
	m.says(m.run(app), "remove that key")
}

func TestRefusedImageTriesTheOtherArchitecture(t *testing.T) {
	m := newMixedCluster(t)
	foreign := func(suffix string) *api.CreateWorkload {
		return &api.CreateWorkload{
			Name: apiservertest.NotFor + string(m.own) + suffix, Kind: cluster.KindContainer, Image: "r.test/app",
			Volumes: []api.VolumeSpec{{Target: "/data", SizeMiB: 1}}, Requirements: api.Requirements{VCPUs: 0.1, Placement: cluster.PlacePack},
		}
	}
	alone, plain, service, job, nowhere := foreign("-alone"), foreign("-plain"), foreign("-service"), foreign("-job"), foreign("")
	sure(0, m.run(*alone))(t)
	m.await(alone.Name, cluster.Failed, m.own)
	sure(0, m.run(api.CreateWorkload{Name: "bait", Kind: cluster.KindContainer, Image: "busybox", Requirements: api.Requirements{MemoryMiB: 1024}}))(t)
	m.await("bait", cluster.Active, m.own) // so that the others are packed beside it

	m.api.AddNodeOf(m.other)
	nowhere.Name, job.Volumes = apiservertest.NotFor+"any", nil
	sure(0, errors.Join(m.run(*plain), m.run(*nowhere)))(t)
	sure(m.c.PutService(t.Context(), service.Name, api.PutService{Workload: service.Name, Recipe: service}))(t)
	sure(m.c.PutJob(t.Context(), job.Name, api.PutJob{Workload: job.Name, Recipe: job}))(t)
	sure(m.c.StartJob(t.Context(), job.Name))(t)
	for _, w := range []*api.CreateWorkload{plain, service, job} {
		if i := m.await(w.Name, cluster.Active, m.other); len(i.Refusals) != 1 || i.Refusals[0].Architecture != m.own {
			t.Errorf("%s was refused by %+v", i.Name, i.Refusals)
		}
	}
	m.await(nowhere.Name, cluster.Failed, m.other)
}

func TestRequiredArchitectureReplacesOnlyWhatMustMove(t *testing.T) {
	m := newMixedCluster(t)
	put := func(a cluster.Architecture) cluster.Effect {
		recipe := api.CreateWorkload{Name: "web", Kind: cluster.KindContainer, Image: "busybox", Requirements: api.Requirements{Architecture: a}}
		return sure(m.c.PutService(t.Context(), "web", api.PutService{Workload: "web", Recipe: &recipe, Update: cluster.UpdatePolicy{Stable: new(cluster.Duration)}}))(t).Effect
	}
	put("")
	m.await("web", cluster.Active, m.own)
	m.api.AddNodeOf(m.other)
	if same, other := put(m.own), put(m.other); same != cluster.EffectNone || other != cluster.EffectReplace {
		t.Errorf("the effects are %q and %q", same, other)
	}
	m.await("web", cluster.Active, m.other)
}
