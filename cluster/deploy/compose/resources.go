package compose

import (
	"cmp"
	"encoding/json"
	"errors"
	"math"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/yamlfile"
)

// Few Compose files limit their services, so these reserve little and may use more.
const (
	reservedCPU       = cluster.VCPU / 10
	reservedMemoryMiB = 128
	limitCPU          = 2 * cluster.VCPU
	limitMemoryMiB    = 2048
	limitPids         = 4096
	unlimitedPids     = 1 << 20
)

// mib converts bytes to MiB, rounding up.
func mib(bytes types.UnitBytes) int64 { return int64(math.Ceil(float64(max(bytes, 0)) / (1 << 20))) }

func cpu(vcpus float64) cluster.CPU {
	return cluster.CPU(math.Round(min(vcpus, 1e6) * float64(cluster.VCPU)))
}

func (s *service) resources() {
	limits := cmp.Or(s.Deploy.Resources.Limits, &types.Resource{})
	reserved := cmp.Or(s.Deploy.Resources.Reservations, &types.Resource{})
	quota := cpu(float64(max(s.CPUQuota, 0)) / float64(cmp.Or(s.CPUPeriod, 100_000)))
	mostCPU := cmp.Or(agree(s, "cpus", cpu(float64(s.CPUS)), "resources.limits.cpus", cpu(float64(limits.NanoCPUs))), quota, cpu(float64(s.CPUCount)))
	mostMemory := agree(s, "mem_limit", mib(s.MemLimit), "resources.limits.memory", mib(limits.MemoryBytes))
	memory := agree(s, "mem_reservation", mib(s.MemReservation), "resources.reservations.memory", mib(reserved.MemoryBytes))
	if s.Scale != nil && s.Deploy.Replicas != nil {
		agree(s, "scale", *s.Scale+1, "replicas", *s.Deploy.Replicas+1)
	}

	// Docker lets /dev/shm and a tmpfs be larger than the memory limit, which they count against.
	inMemory := mib(s.ShmSize)
	for _, tmpfs := range s.spec.Tmpfs {
		inMemory = max(inMemory, tmpfs.SizeMiB)
	}
	r := &s.spec.Requirements
	r.Limits.VCPUs = cmp.Or(mostCPU, max(limitCPU, cpu(float64(reserved.NanoCPUs))))
	r.Limits.MemoryMiB = cmp.Or(mostMemory, max(limitMemoryMiB, memory, inMemory))
	r.VCPUs = min(cmp.Or(cpu(float64(reserved.NanoCPUs)), reservedCPU), r.Limits.VCPUs)
	r.MemoryMiB = min(cmp.Or(memory, reservedMemoryMiB), r.Limits.MemoryMiB)
	if r.Pids = cmp.Or(agree(s, "pids_limit", s.PidsLimit, "resources.limits.pids", limits.Pids), limitPids); r.Pids < 0 {
		r.Pids = unlimitedPids
	}
	s.spec.ShmMiB = min(mib(s.ShmSize), r.Limits.MemoryMiB)
	for n := range s.spec.Tmpfs {
		s.spec.Tmpfs[n].SizeMiB = min(s.spec.Tmpfs[n].SizeMiB, r.Limits.MemoryMiB)
	}

	for name, limit := range s.Ulimits {
		if s.spec.Ulimits == nil {
			s.spec.Ulimits = map[string]cluster.Ulimit{}
		}
		s.spec.Ulimits[name] = cluster.Ulimit{Soft: int64(cmp.Or(limit.Single, limit.Soft)), Hard: int64(cmp.Or(limit.Single, limit.Hard))}
	}
	if len(s.Sysctls) > 0 {
		s.spec.Sysctls = s.Sysctls
	}
}

// agree returns an amount that Compose has two keys for, one of them below deploy, and refuses
// conflicting values.
func agree[T comparable](s *service, name string, a T, other string, b T) T {
	var zero T
	if a != zero && b != zero && a != b {
		s.refuse(name, "differs from deploy.%s; remove one of the two", other)
	}
	return cmp.Or(a, b)
}

// extension applies a service's x-ciao, which holds the ciao keys that Compose lacks.
func (s *service) extension() {
	var x struct {
		Requirements struct {
			DiskMiB   int64                   `yaml:"disk_mib"`
			Hostname  string                  `yaml:"hostname"`
			Labels    map[string]string       `yaml:"labels"`
			Together  string                  `yaml:"together"`
			Spread    string                  `yaml:"spread"`
			Placement cluster.PlacementPolicy `yaml:"placement"`
		} `yaml:"requirements"`
		Labels map[string]string  `yaml:"labels"`
		OnLost cluster.LostPolicy `yaml:"on_lost"`

		Snapshot *cluster.SnapshotOptions `yaml:"snapshot"`
		Backup   *bool                    `yaml:"backup"`

		SecurityGroups []string `yaml:"security_groups" null:"refused" want:"a list of groups such as [db]"`
		routeKeys
	}
	s.t.decodeExtension(s.key, s.Extensions, &x)
	r, from := &s.spec.Requirements, x.Requirements
	r.DiskMiB, r.Hostname, r.Labels = from.DiskMiB, from.Hostname, from.Labels
	r.Together, r.Spread, r.Placement = from.Together, from.Spread, from.Placement
	s.entry.Labels, s.entry.OnLost = x.Labels, x.OnLost
	s.spec.Snapshot, s.spec.Backup = x.Snapshot, x.Backup
	s.joinSecurityGroups(x.SecurityGroups)
	s.routes(x.routeKeys)
}

// decodeExtension reads the x-ciao of a service or volume as strictly as a manifest.
func (t *translator) decodeExtension(k key, extensions types.Extensions, into any) {
	if extensions["x-ciao"] == nil {
		return
	}
	text, err := json.Marshal(extensions["x-ciao"])
	documents, _ := yamlfile.Parse(string(text))
	if err != nil || len(documents) != 1 {
		t.refuse(k.at("x-ciao"), "must be a mapping; correct the value")
		return
	}
	_, err = documents[0].Decode(into)
	problems, _ := errors.AsType[yamlfile.Problems](err)
	for _, p := range problems {
		t.refuse(k.at("x-ciao").at(strings.FieldsFunc(p.Path, func(r rune) bool { return r == '.' })...), "%s", p.Message())
	}
}
