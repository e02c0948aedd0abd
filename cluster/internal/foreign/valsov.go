package foreign

import (
	"fmt"
	"math"
	"path"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
	"github.com/ciaocloud/ciao/internal/yamlfile"
)

type valsovTask struct {
	Name          string            `yaml:"Name"`
	Image         string            `yaml:"Image"`
	CPU           float64           `yaml:"Cpu"`
	Memory        int64             `yaml:"Memory" want:"a number of bytes"`
	Disk          int64             `yaml:"Disk" want:"a number of bytes"`
	ExposedPorts  []string          `yaml:"ExposedPorts" want:"a list, such as [\"80/tcp\"]"`
	PortBindings  map[string]string `yaml:"PortBindings" want:"a mapping, such as {\"80/tcp\": \"8080\"}"`
	RestartPolicy string            `yaml:"RestartPolicy"`
}

// isValsov reports whether a document is a task or a JSON array of tasks, rather than of ciao's
// workloads or instances.
func isValsov(root *yaml.Node) bool {
	if root.Kind == yaml.MappingNode {
		return isTask(root)
	}
	some := func(key string) bool {
		return slices.ContainsFunc(root.Content, func(item *yaml.Node) bool { return hasKey(item, key) })
	}
	return root.Kind == yaml.SequenceNode && root.Style&yaml.FlowStyle != 0 && (some("image") || some("name")) && !some("kind") && !some("workload")
}

// isTask reports whether a mapping is a single task in JSON: it names an image, and has a key of
// tasks that ciao's workloads lack or spell differently.
func isTask(n *yaml.Node) bool {
	var image, foreign bool
	for i, key := range keysOf(n) {
		is := func(name string) bool { return strings.EqualFold(name, key.Value) }
		image = image || is("image") && n.Content[2*i+1].Kind == yaml.ScalarNode
		foreign = foreign || key.Value != "name" && key.Value != "image" && slices.ContainsFunc(yamlfile.Keys(valsovTask{}), is)
	}
	return n.Style&yaml.FlowStyle != 0 && image && foreign && !hasKey(n, "kind") && !hasKey(n, "workload")
}

// ValsovTasks translates a specs.json of valsov/orchestrator. Each task becomes a workload, and
// stands for one instance of the same name. The first note names the format.
func ValsovTasks(file string, document yamlfile.Document) ([]Workload, []string, error) {
	normalizeTasks(document.Root())
	var tasks []valsovTask
	var workloads []Workload
	t := decode(document, &tasks, nil)
	if !t.failed() {
		for i, name := range t.taskNames(tasks) {
			workloads = append(workloads, t.task(tasks[i], name, fmt.Sprintf("[%d]", i)))
		}
	}
	notes, err := t.result(file, Valsov)
	return workloads, notes, err
}

// normalizeTasks rewrites keys to their usual letter case, as encoding/json matches them, and ports
// and a single task to the form of specs.json.
func normalizeTasks(root *yaml.Node) {
	if root.Kind == yaml.MappingNode {
		task := *root
		root.Kind, root.Tag, root.Content = yaml.SequenceNode, "!!seq", []*yaml.Node{&task}
	}
	known := yamlfile.Keys(valsovTask{})
	for _, task := range root.Content {
		for i, key := range keysOf(task) {
			if k := slices.IndexFunc(known, func(k string) bool { return strings.EqualFold(k, key.Value) }); k >= 0 {
				key.Value = known[k]
			}
			// valsov's HTTP API has a set, {"80/tcp": {}}, where specs.json has a list.
			if value := task.Content[2*i+1]; key.Value == "ExposedPorts" && isSet(value) {
				value.Kind, value.Tag, value.Content = yaml.SequenceNode, "!!seq", keysOf(value)
			}
		}
	}
}

// isSet reports whether a node is a mapping whose values are all {}.
func isSet(n *yaml.Node) bool {
	for i := range keysOf(n) {
		if value := n.Content[2*i+1]; value.Kind != yaml.MappingNode || len(value.Content) > 0 {
			return false
		}
	}
	return n.Kind == yaml.MappingNode
}

// taskNames names the tasks. One without a name is named after its image, so that applying the file
// again finds it.
func (t *translation) taskNames(tasks []valsovTask) []string {
	names := make([]string, len(tasks))
	for i, task := range tasks {
		if task.Name != "" {
			names[i] = t.claim(fmt.Sprintf("[%d].Name", i), task.Name)
		}
	}
	for i, task := range tasks {
		if task.Name != "" {
			continue
		}
		repository, _, _ := strings.Cut(path.Base(task.Image), ":")
		repository, _, _ = strings.Cut(repository, "@")
		name := nameFrom(repository)
		for n := i + 1; name == "" || t.names[name] != ""; n++ {
			name = nameFrom(fmt.Sprintf("%.50s-%d", repository, n))
		}
		names[i], t.names[name] = name, name
		t.note(fmt.Sprintf("[%d].Name", i), "not set, so the task is named %s", name)
	}
	return names
}

func (t *translation) task(task valsovTask, name, at string) Workload {
	from := origins{
		"": at, "name": at + ".Name", "image": at + ".Image", "ports": at + ".PortBindings",
		"requirements.vcpus": at + ".Cpu", "requirements.memory_mib": at + ".Memory", "requirements.disk_mib": at + ".Disk",
	}
	if task.Memory > 0 && task.Memory < 1<<20 {
		t.note(at+".Memory", "is in bytes; for %d MiB, write %d", task.Memory, task.Memory<<20)
	}
	if task.Disk < 0 || toMiB(task.Disk) > cluster.MaxDiskMiB {
		t.fail(at+".Disk", "must be from 0 to %d bytes", int64(cluster.MaxDiskMiB)<<20)
	}
	return t.workload(name, cluster.WorkloadSpec{
		Kind:  cluster.KindContainer,
		Image: task.Image,
		Requirements: cluster.Requirements{
			VCPUs:     t.cores(at+".Cpu", task.CPU),
			MemoryMiB: t.memory(at+".Memory", toMiB(task.Memory), cluster.MinMemoryMiB),
			DiskMiB:   toMiB(task.Disk),
		},
		Ports:  t.taskPorts(task, at, from),
		OnExit: t.restartPolicy(at+".RestartPolicy", task.RestartPolicy),
	}, from)
}

// toMiB rounds bytes up. A negative amount stays negative.
func toMiB(bytes int64) int64 {
	if bytes <= 0 {
		return bytes
	}
	return (bytes-1)>>20 + 1
}

// cores rounds up to a thousandth of a vCPU.
func (t *translation) cores(path string, cores float64) cluster.CPU {
	const least = cluster.VCPU / 100
	// Rounding to Docker's nanocores first removes the error of binary fractions such as 2.007.
	milli := cluster.CPU(math.Ceil(math.Round(min(cores, cluster.MaxVCPUs)*1e9) / 1e6))
	switch {
	case cores < 0 || cores > cluster.MaxVCPUs:
		t.fail(path, "must be from 0 to %d cores", cluster.MaxVCPUs)
	case cores == 0:
		t.note(path, "not set, so the task gets %s vCPU", cluster.DefaultVCPUs)
	case milli < least:
		t.note(path, "raised to the minimum of %s vCPUs", least)
		return least
	}
	return milli
}

var onFailure = lazyregexp.New(`^on-failure(:0+|(:[0-9]+))?$`)

// restartPolicy translates a restart policy of Docker.
func (t *translation) restartPolicy(path, policy string) cluster.ExitPolicy {
	switch found := onFailure.FindStringSubmatch(policy); {
	case policy == "always", policy == "unless-stopped": // ciao never restarts a stopped instance
		return cluster.RestartAlways
	case found != nil:
		if found[2] != "" {
			t.note(path, "the count is ignored: ciao restarts without a limit, after delays of up to a minute")
		}
		return cluster.RestartOnFailure
	case policy != "" && policy != "no":
		t.fail(path, "%q is not a restart policy; use no, on-failure, always or unless-stopped", policy)
	}
	return cluster.StayExited
}
