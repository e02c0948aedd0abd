package foreign

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
	"github.com/ciaocloud/ciao/internal/sorting"
	"github.com/ciaocloud/ciao/internal/textfile"
	"github.com/ciaocloud/ciao/internal/yamlfile"
)

// Request is ciao's own form of a request file. [ParseRequest] reads its JSON and YAML back.
type Request struct {
	Containers []edgeapi.Container `json:"containers" like:"{name: web, image: busybox}"`
}

// IsRequest reports whether a document is a [Request].
func IsRequest(document yamlfile.Document) bool {
	return len(document.Items("containers")) > 0 && !isOwn(document)
}

type caravelaContainer struct {
	Name        string      `yaml:"name"`
	Image       string      `yaml:"image"`
	Args        []string    `yaml:"args"`
	Ports       []string    `yaml:"ports" want:"a list, such as [\"8080:80\"]"`
	CPUPower    string      `yaml:"cpu_power"`
	CPUs        cluster.CPU `yaml:"cpus"`
	Memory      int64       `yaml:"memory" want:"a whole number of MB"`
	GroupPolicy string      `yaml:"group_policy"`
}

// isCaravela reports whether a document maps names to mappings, one of which has an image. In
// ciao's own files, keys that begin with x- may look like that.
func isCaravela(root *yaml.Node) (found bool) {
	for i, key := range keysOf(root) {
		value := root.Content[2*i+1]
		if value.Alias != nil {
			value = value.Alias
		}
		if value.Kind != yaml.MappingNode {
			return false
		}
		found = found || !strings.HasPrefix(key.Value, "x-") && hasKey(value, "image")
	}
	return found
}

// ParseRequest reads the file of `ciao edge run`: a request file of CARAVELA, or a [Request]. The
// containers are in the order of the file. For CARAVELA's format, the first note names it. file is
// used in messages.
func ParseRequest(file string, data []byte) (Request, []string, error) {
	document, err := requestDocument(data)
	var request Request
	if err == nil && IsRequest(document) {
		_, err = document.Decode(&request)
	}
	if err != nil {
		return Request{}, nil, fmt.Errorf("%s: %w: %w", file, cluster.ErrInvalid, err)
	}
	if request.Containers != nil {
		return request, nil, nil
	}
	var containers map[string]caravelaContainer
	t := decode(document, &containers, func(p yamlfile.Problem) bool { return p.Other > 0 && document.Has(p.Path) }) // a container twice
	if !t.failed() {
		request.Containers = t.containers(containers)
	}
	notes, err := t.result(file, Caravela)
	return request, notes, err
}

// requestDocument returns the only document of a file, unless the file is for another command.
func requestDocument(data []byte) (document yamlfile.Document, err error) {
	text, err := textfile.Decode(data)
	if err != nil {
		return document, err
	}
	documents, err := yamlfile.Parse(text)
	if err != nil {
		return document, err
	}
	if len(documents) == 0 {
		return document, errors.New("the file is empty; name a container, such as web: {image: busybox}")
	}
	document = documents[0]
	switch format := Recognize(document); {
	case format == Intel || format == Valsov:
		return document, fmt.Errorf("%s: %w", document.Place(), format.Misplaced())
	case format == "" && (document.Has("apiVersion") || document.Has("services")):
		return document, fmt.Errorf("%s: this is a file for Kubernetes or Docker Compose; `ciao edge run --help` shows what ciao reads", document.Place())
	case format == "" && isOwn(document):
		return document, fmt.Errorf("%s: this is a workload file or a manifest, which is for a cluster; use `ciao apply -f FILE`", document.Place())
	case len(documents) > 1:
		return document, fmt.Errorf("%s: another document begins here; put all containers into one", documents[1].Place())
	}
	return document, nil
}

func (t *translation) containers(all map[string]caravelaContainer) (containers []edgeapi.Container) {
	for _, key := range sorting.Sorted(maps.Keys(all), func(a, b string) int {
		return cmp.Or(t.places[a].Line-t.places[b].Line, t.places[a].Column-t.places[b].Column, cmp.Compare(a, b))
	}) {
		if strings.HasPrefix(key, "x-") && all[key].Image == "" {
			t.note(key, "ignored: it has no image, so it only holds anchors")
			continue
		}
		containers = append(containers, t.container(key, all[key]))
	}
	if len(containers) == 0 {
		t.fail("", "the file has no container; name one, such as web: {image: busybox}")
	}
	return containers
}

func (t *translation) container(key string, c caravelaContainer) edgeapi.Container {
	container := edgeapi.Container{
		Name:      t.claim(key, key),
		Image:     c.Image,
		Args:      c.Args,
		CPUs:      c.CPUs,
		MemoryMiB: t.memory(key+".memory", c.Memory, cluster.MinMemoryMiB), // MB there, so rounded up
		CPUClass:  edgeapi.CPUClass(c.CPUPower),
		Colocate:  c.GroupPolicy == "co-location",
	}
	if c.Name != key {
		t.ignore("a container is named by its key", key+".name")
	}
	if !slices.Contains([]edgeapi.CPUClass{"", edgeapi.Low, edgeapi.High}, container.CPUClass) {
		t.fail(key+".cpu_power", "%q is not a CPU class; use low or high", c.CPUPower)
	}
	if !container.Colocate && c.GroupPolicy != "" && c.GroupPolicy != "spread" {
		t.fail(key+".group_policy", "%q is not a group policy; use spread or co-location", c.GroupPolicy)
	}
	from := origins{
		"": key, "image": key + ".image", "command": key + ".args", "ports": key + ".ports",
		"requirements.vcpus": key + ".cpus", "requirements.memory_mib": key + ".memory",
	}
	for i, text := range c.Ports {
		ours := fmt.Sprintf("ports[%d]", i)
		from[ours] = key + "." + ours
		port, err := ParsePort(text)
		if err != nil {
			t.fail(from[ours], "%v", err)
		}
		container.Ports = append(container.Ports, port)
	}
	t.workload(container.Name, container.Spec(), from)
	return container
}

var caravelaPort = lazyregexp.New(`^(?:([0-9]{1,9}):)?([0-9]{1,9})(?:/(tcp|udp))?$`)

// ParsePort reads CARAVELA's [HOST:]CONTAINER[/tcp|/udp]. Without a host port, or with 0, the host
// chooses one.
func ParsePort(text string) (cluster.PortSpec, error) {
	var port cluster.PortSpec
	if found := caravelaPort.FindStringSubmatch(text); found != nil {
		port.Published, _ = strconv.Atoi(found[1]) // digits, or nothing
		port.Port, _ = strconv.Atoi(found[2])
		port.Protocol = cmp.Or(cluster.Protocol(found[3]), cluster.TCP)
	}
	if port.Port < 1 || max(port.Port, port.Published) > maxPort {
		return cluster.PortSpec{}, fmt.Errorf("%q is not a port mapping; write HOST:CONTAINER or CONTAINER with ports from 1 to %d, and append /udp for UDP", text, maxPort)
	}
	return port, nil
}
