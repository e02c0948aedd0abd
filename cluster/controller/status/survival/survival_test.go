package survival

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop/looptest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// world begins as three nodes with Ceph, and a service whose instance on node a has a volume there.
type world struct {
	Settings
	service     cluster.Service
	db          cluster.Instance
	others      []cluster.Instance
	volumes     []cluster.Volume
	nodes       []cluster.Node
	controllers []cluster.Controller
	backups     []cluster.Backup
	grants      []cluster.Grant
	repository  cluster.Repository
}

func running(name, node string) cluster.Instance {
	i := cluster.Instance{
		ID: name, Name: name, Tenant: "blue", Kind: cluster.KindContainer, Node: node, Subnet: "net", Bound: true,
		State: cluster.Active, Desired: cluster.WantActive, ImageVolumes: cluster.NoImageVolumes,
	}
	i.Spec.Kind, i.Spec.Requirements.MemoryMiB, i.Probe.Status = i.Kind, 600, cluster.HealthPassing
	return i
}

func volume(name, instance string) cluster.Volume {
	return cluster.Volume{
		ID: name, Name: name, Tenant: "blue", State: cluster.VolumeAttached, Content: cluster.ContentFiles, Made: true,
		Node: "a", Instance: instance, Place: cluster.VolumePlace{Target: "/" + name},
	}
}

func newWorld() *world {
	w := &world{Settings: Settings{Ceph: true, NodeGrace: 30 * time.Second}, db: running("db-1", "a"), volumes: []cluster.Volume{volume("data", "db-1")}}
	w.service = cluster.Service{ID: "db", Name: "db", Tenant: "blue", Spec: cluster.ServiceSpec{Count: 1}}
	w.repository = cluster.Repository{ID: "vault", Name: "vault", Tenant: "blue"}
	w.db.Service, w.db.Spec.Volumes = "db", []cluster.VolumeSpec{{Volume: "data", Target: "/data"}}
	w.volumes[0].Storage, w.volumes[0].Node = cluster.StorageCeph, ""
	for _, id := range []string{"a", "b", "c"} {
		w.nodes = append(w.nodes, cluster.Node{
			ID: id, State: cluster.NodeReady, Features: cluster.Features(), Storages: []cluster.Storage{cluster.StorageCeph},
			Kinds: []cluster.Kind{cluster.KindContainer, cluster.KindVM}, Capacity: cluster.Resources{CPU: cluster.VCPU, MemoryMiB: 1000, DiskMiB: 1000},
		})
		w.nodes[len(w.nodes)-1].Roles = append(w.nodes[len(w.nodes)-1].Roles, cluster.Compute, cluster.Network)
	}
	return w
}

func (w *world) forecast(t *testing.T) cluster.Survival {
	db := looptest.Open(t)
	w.service.Current.Spec = w.db.Spec
	looptest.Write(t, db, func(tx store.Tx) error {
		return errors.Join(state.Services.Put(tx, w.service), state.Repositories.Put(tx, w.repository),
			state.Subnets.Put(tx, cluster.Subnet{ID: "net", Tenant: "blue", CNCI: "cnci"}),
			put(tx, state.Instances.Put, append(w.others, w.db)), put(tx, state.Volumes.Put, w.volumes), put(tx, state.Nodes.Put, w.nodes),
			put(tx, state.Controllers.Put, w.controllers), put(tx, state.Backups.Put, w.backups), put(tx, state.Grants.Put, w.grants))
	})
	return New(db.Latest(), w.Settings).Service(w.service)
}

func put[T any](tx store.Tx, one func(store.Tx, T) error, rows []T) (err error) {
	for _, row := range rows {
		err = errors.Join(err, one(tx, row))
	}
	return err
}

func local(w *world)     { w.volumes[0] = volume("data", "db-1") }
func stateless(w *world) { w.volumes, w.db.Spec.Volumes = nil, nil }
func twoNodes(w *world)  { w.nodes = w.nodes[:2] }
func lone(w *world)      { w.LoneNode = "a" }
func replace(w *world)   { w.service.Spec.OnLost = cluster.ReplaceLost }
func anyNode(w *world)   { w.db.Spec.Restart = cluster.RestartAnyNode }
func onARM(w *world)     { w.nodes[1].Architecture = cluster.ARM64 }
func gateway(w *world) {
	w.others = append(w.others, running("cnci", "a"))
	w.last().Spec.Requirements.MemoryMiB = 64
}

func (w *world) last() *cluster.Instance { return &w.others[len(w.others)-1] }

func vm(w *world) {
	w.db.Kind, w.db.Spec.Kind, w.volumes[0].Content = cluster.KindVM, cluster.KindVM, cluster.ContentDisk
	w.db.Spec.Requirements.MemoryMiB = 100
}

func replica(w *world) {
	w.others = append(w.others, running("db-2", "b"))
	w.last().Service, w.last().Number, w.service.Spec.Count = "db", 2, 2
}

func backedUp(w *world) {
	w.backups = []cluster.Backup{{
		ID: "b", Name: "b", Tenant: "blue", Repository: "vault", State: cluster.CopyReady, Taken: time.Date(2020, 1, 2, 3, 4, 0, 0, time.UTC),
		Subject: cluster.Subject{Volumes: w.volumes}, Parts: []cluster.Part{{Role: cluster.PartVolume, Volume: "data"}},
	}}
}

func voters(w *world) {
	for _, n := range w.nodes {
		w.controllers = append(w.controllers, cluster.Controller{Node: n.ID, Role: cluster.ControllerVoter, Member: 1, Report: cluster.ControllerReport{Member: 1}})
	}
}

func sharerWithLocalVolume(w *world) {
	place := cluster.VolumePlace{Target: "/data", Shared: true}
	w.volumes[0].SetMounts([]cluster.VolumeMount{{Instance: "db-1", Place: place}, {Instance: "cron", Place: place}})
	w.others, w.volumes = append(w.others, running("cron", "a")), append(w.volumes, volume("spool", "cron"))
}

func hostMount(readOnly bool, nodes ...string) func(*world) {
	return func(w *world) {
		w.db.Spec.HostMounts = []cluster.HostMount{{Grant: "media", Target: "/media", ReadOnly: readOnly}}
		w.grants = []cluster.Grant{{ID: "media", Name: "media", Tenant: "blue"}}
		for _, id := range nodes {
			w.grants[0].Nodes = append(w.grants[0].Nodes, cluster.GrantNode{Node: id})
		}
	}
}

// neighbour adds an instance that would fail over, too.
func neighbour(tenant, node string) func(*world) {
	return func(w *world) {
		w.others = append(w.others, running("secret", node))
		w.last().Tenant, w.last().Spec.Restart = tenant, cluster.RestartAnyNode
	}
}

func TestForecast(t *testing.T) {
	type with = []func(*world)
	for name, test := range map[string]struct {
		changes     with
		class, says string
	}{
		"in Ceph":            {nil, "brief none", "about 45 s"},
		"stateless":          {with{stateless}, "brief none", "ciao scale db 2"},
		"replicas":           {with{stateless, replica, lone}, "none none", "keep serving"},
		"unready replica":    {with{stateless, replica, func(w *world) { w.last().State = cluster.Starting }}, "brief none", "a new instance"},
		"replicas with data": {with{local, replica}, "none all", "volume data"},
		"gateway":            {with{stateless, replica, gateway}, "brief none", "gateway"},
		"no stand-in":        {with{stateless, replica, gateway, lone}, "lasting none", "only controller"},

		"image untried on arm64": {with{twoNodes, onARM}, "lasting none", "may not exist"},
		"image runs on arm64":    {with{twoNodes, onARM, neighbour("blue", "b"), func(w *world) { w.last().Spec.Requirements.MemoryMiB = 1 }}, "brief none", "restarts"},
		"data waits for amd64":   {with{onARM, neighbour("red", "c")}, "lasting none", "no other amd64 node has room"},
		"disk for amd64":         {with{twoNodes, onARM, vm, anyNode}, "lasting none", "1 of another architecture"},

		"local":          {with{local}, "lasting all", "ciao move --volume data --storage ceph"},
		"no Ceph":        {with{local, func(w *world) { w.Ceph = false }}, "lasting all", "connect Ceph"},
		"backed up":      {with{local, backedUp}, "lasting since-backup", "2020-01-02 03:04 UTC"},
		"damaged backup": {with{local, backedUp, func(w *world) { w.repository.Damage = "x" }}, "lasting all", "create repository"},
		"excluded":       {with{local, func(w *world) { w.volumes[0].NoBackup = true }}, "lasting all", "Include volume data"},
		"stopped":        {with{local, func(w *world) { w.db.Desired = cluster.WantStopped }}, "none all", "not running"},
		"scaled to zero": {with{local, func(w *world) { w.db.Service = "" }}, "none all", "ciao backup"},
		"VOLUME data":    {with{func(w *world) { w.db.ImageVolumes = "" }}, "lasting all", "each VOLUME"},
		"sharer":         {with{sharerWithLocalVolume}, "lasting none", "ciao move --volume spool"},

		"wait":           {with{func(w *world) { w.service.Spec.OnLost = cluster.WaitForLost }}, "lasting none", "Remove on_lost"},
		"replaced empty": {with{local, replace, func(w *world) { w.db.Spec.Volumes[0].Volume = "" }}, "brief all", "without this one's data"},
		"irreplaceable":  {with{local, replace}, "lasting all", "not in Ceph"},
		"pinned":         {with{stateless, func(w *world) { w.db.Spec.Requirements.Node = "a" }}, "lasting none", "by labels"},
		"VM":             {with{vm}, "lasting none", "Set restart: any-node"},
		"VM on any node": {with{vm, anyNode}, "brief none", "restarts"},
		"root disk":      {with{vm, func(w *world) { w.db.Spec.Image = "debian" }}, "lasting all", "the disk of db-1"},

		"grant on one node":    {with{stateless, replace, hostMount(false, "a")}, "lasting all", "which no other node has"},
		"grant on two":         {with{stateless, hostMount(true, "a", "b")}, "lasting none", "with grants waits"},
		"replaced writer":      {with{stateless, replace, hostMount(false, "a", "b")}, "brief none", "a new instance"},
		"reader in Ceph":       {with{hostMount(true, "a", "b")}, "brief none", "leaves out its host mounts"},
		"writer in Ceph":       {with{hostMount(false, "a", "b")}, "lasting none", "Set restart: any-node"},
		"writer on any node":   {with{anyNode, hostMount(false, "a", "b")}, "brief none", "restarts"},
		"granted node is full": {with{hostMount(true, "a", "b"), neighbour("green", "b")}, "lasting none", "has room"},

		"one node":         {with{func(w *world) { w.nodes = w.nodes[:1] }}, "lasting none", "no other node"},
		"others lack Ceph": {with{twoNodes, func(w *world) { w.nodes[1].Storages = nil }}, "lasting none", "suitable"},
		"no room":          {with{twoNodes, neighbour("green", "b")}, "lasting none", "has room"},
		"own rival":        {with{twoNodes, neighbour("blue", "a")}, "lasting none", "lack room for all"},
		"foreign rival":    {with{twoNodes, neighbour("green", "a")}, "brief none", "restarts"},
		"most missing":     {with{func(w *world) { w.nodes[2].State = cluster.NodeMissing }}, "lasting none", "more than half"},
		"lone controller":  {with{lone}, "lasting none", "only controller"},
		"two voters":       {with{twoNodes, voters}, "lasting none", "majority"},
		"three voters":     {with{voters}, "brief none", "restarts"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld()
			for _, change := range test.changes {
				change(w)
			}
			s := w.forecast(t)
			got := fmt.Sprintf("%s %s: %s %v", s.Outage, s.Loss, s.Summary, s.Remedies)
			if !strings.HasPrefix(got, test.class+":") || !strings.Contains(got, test.says) || strings.Contains(got, "secret") {
				t.Errorf("got %s\nwant %s, with %q", got, test.class, test.says)
			}
		})
	}
}
