package container

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"net/netip"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/versions"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/cgroup"
	"github.com/ciaocloud/ciao/cluster/node/driver/container/netplugin"
)

// optionGeneration is the option of the endpoint with the generation. The endpoint is the only part
// of a container that can be replaced while its disk is kept. The network plugin ignores the
// option.
const optionGeneration = "ciao.generation"

// optionEnded is the option with the end of the last run in an older generation, if there was one.
const optionEnded = "ciao.ended"

// optionDockerDNS is the option of a workload with docker_dns.
const optionDockerDNS = "ciao.docker_dns"

// optionSysctls is the engine's option with the sysctls of the endpoint's interface.
const optionSysctls = "com.docker.network.endpoint.sysctls"

// Bounds of an instance's kept output.
const (
	logFileSize = "4m"
	logFiles    = "2"
	// Larger, for `ciao run`. A reader holds the whole log in memory, which limits it.
	jobLogFileSize = "1m"
	jobLogFiles    = "16"
)

// check refuses instances that must never reach the engine.
func check(instance driver.Instance) error {
	var problems cluster.Problems
	if instance.ID == "" {
		problems.Add("id", "is missing")
	}
	if instance.Kind != cluster.KindContainer {
		problems.Add("kind", "%q is not a container", instance.Kind)
	}
	if instance.Network.Port == "" || instance.Network.Subnet == "" {
		problems.Add("network", "a container needs a port in a subnet")
	}
	if !place(instance.Network, netip.Addr.Is4).Address.IsValid() {
		problems.Add("network", "a container needs an IPv4 address")
	}
	if err := problems.Err(); err != nil {
		return fmt.Errorf("container of instance %s: %w", instance.ID, err)
	}
	if instance.Spec.NeedsPrivilege() && !instance.Privileged {
		return fmt.Errorf("instance %s: the tenant is not allowed to run privileged containers, to add capabilities beyond the default set, or to raise ulimits that affect other instances; an operator can allow it: %w", instance.Name, cluster.ErrPermission)
	}
	return checkGrants(instance)
}

// engineConfig is the container's own configuration. from is the image, or what was kept of the
// earlier container.
func (d *Driver) engineConfig(instance driver.Instance, from string) *container.Config {
	spec := instance.Spec
	grace := seconds(time.Duration(spec.StopGrace))
	config := &container.Config{
		Hostname:    cmp.Or(spec.Hostname, instance.Name),
		Domainname:  instance.Network.Domain,
		WorkingDir:  spec.Directory,
		Image:       from,
		Entrypoint:  spec.Entrypoint,
		Cmd:         spec.Command,
		Env:         environment(spec),
		Tty:         spec.TTY,
		OpenStdin:   spec.StdinOpen,
		User:        spec.User,
		StopSignal:  stopSignal(spec.StopSignal),
		StopTimeout: &grace, // for the engine's own shutdown
		Healthcheck: &container.HealthConfig{Test: []string{"NONE"}},
		Labels: map[string]string{
			LabelCluster:    d.config.Cluster,
			LabelNode:       d.config.Node,
			LabelInstance:   instance.ID,
			LabelGeneration: strconv.FormatUint(instance.Generation, 10),
			LabelTenant:     instance.Tenant,
			LabelSubnet:     instance.Network.Subnet,
			labelRoot:       strconv.FormatUint(instance.Root, 10),
			labelReserved:   strconv.FormatInt(driver.MemoryReservation(spec.Requirements), 10),

			labelTenantName:   instance.Owners.Tenant,
			labelProjectName:  instance.Owners.Project,
			labelServiceName:  instance.Owners.Service,
			labelJobName:      instance.Owners.Job,
			labelInstanceName: instance.Name,
		},
	}
	if spec.RunsImageCommand() { // with one empty word, the engine would drop the command, too
		config.Entrypoint = []string{}
	}
	if strings.Contains(spec.Hostname, ".") { // it is fully qualified
		config.Domainname = ""
	}
	if o := spec.OneOff; o != nil {
		// StdinOnce passes the end of the client's input on to the program.
		config.Tty, config.OpenStdin, config.StdinOnce = o.TTY, o.Input, o.Input && o.Attach
	}
	if label := subpathsLabel(instance); label != "" {
		config.Labels[labelSubpaths] = label
	}
	return config
}

// hostConfig is what the container may use of the node. By default it has the engine's usual
// capabilities, because tenants expect ping. The port drops forged frames.
func hostConfig(instance driver.Instance) *container.HostConfig {
	spec := instance.Spec
	host := &container.HostConfig{
		Privileged:     spec.Privileged,
		SecurityOpt:    []string{"no-new-privileges"},
		LogConfig:      logConfig(spec),
		ShmSize:        spec.ShmBytes(),
		ReadonlyRootfs: spec.ReadOnly,
		GroupAdd:       spec.Groups,
		Resources:      resourcesOf(spec.Requirements),
	}
	if host.MemoryReservation != 0 {
		host.OomScoreAdj = cgroup.OOMScoreAdjust(host.MemoryReservation)
	}
	if spec.Capabilities != nil {
		host.CapAdd, host.CapDrop = spec.Capabilities.Add, spec.Capabilities.Drop
	}
	for _, entry := range spec.Hosts {
		host.ExtraHosts = append(host.ExtraHosts, entry.Name+":"+entry.Address)
	}
	if spec.Init { // otherwise the engine's default applies
		host.Init = &spec.Init
	}
	if spec.Privileged || spec.NewPrivileges {
		host.SecurityOpt = nil
	}
	if instance.Network.Gateway.IsValid() {
		host.DNS = []string{instance.Network.Gateway.String()}
	}
	if instance.Network.Domain != "" {
		host.DNSSearch = []string{instance.Network.Domain}
	}
	// The gateway refuses outside names to a container with servers of its own.
	host.DNS, host.DNSSearch = append(host.DNS, spec.DNS...), append(host.DNSSearch, spec.DNSSearch...)
	return host
}

func resourcesOf(r cluster.Requirements) container.Resources {
	// An overcommitted node may promise more CPUs than it has, but the engine refuses such a limit.
	cpu := min(r.Most().VCPUs, cluster.CPU(runtime.NumCPU())*cluster.VCPU)
	return container.Resources{
		Memory:     driver.MemoryLimit(r),
		MemorySwap: driver.MemoryLimit(r), // memory and swap together, so there is no swap
		NanoCPUs:   int64(cpu) * 1e6,
		PidsLimit:  &r.Pids,

		MemoryReservation: driver.MemoryReservation(r),
		CPUShares:         driver.CPUShares(r),
	}
}

// endpoint is the container's end of its port, as the engine keeps it. ended is when its last run
// in an older generation ended, in the engine's form; empty for a new container.
func endpoint(instance driver.Instance, ended string) *network.EndpointSettings {
	end := netplugin.Endpoint{Port: instance.Network.Port, MAC: instance.Network.MAC}
	four := place(instance.Network, netip.Addr.Is4)
	end.Address, end.Gateway = four.Address, four.Gateway
	if hasIPv6() {
		six := place(instance.Network, netip.Addr.Is6)
		end.Address6, end.Gateway6 = six.Address, six.Gateway
	}
	options := end.Options()
	options[optionGeneration] = strconv.FormatUint(instance.Generation, 10)
	if ended != "" {
		options[optionEnded] = ended
	}
	if instance.Spec.DockerDNS {
		options[optionDockerDNS] = "true"
	}
	var sysctls []string
	for _, name := range instance.Spec.PortSysctls() {
		sysctls = append(sysctls, strings.Replace(name, ".eth0.", ".IFNAME.", 1)+"="+instance.Spec.Sysctls[name])
	}
	if len(sysctls) > 0 {
		options[optionSysctls] = strings.Join(sysctls, ",")
	}
	return &network.EndpointSettings{DriverOpts: options}
}

// namespaceSysctls returns the workload's sysctls, except those that the engine reads from the
// endpoint since API 1.46 (Docker 27).
func namespaceSysctls(spec cluster.WorkloadSpec, apiVersion string) map[string]string {
	sysctls := maps.Clone(spec.Sysctls)
	if versions.GreaterThanOrEqualTo(apiVersion, "1.46") {
		for _, name := range spec.PortSysctls() {
			delete(sysctls, name)
		}
	}
	return sysctls
}

// place is the port's first address of a family; zero if there is none.
func place(n driver.Network, family func(netip.Addr) bool) driver.Place {
	for _, place := range n.Places() {
		if family(place.Address.Addr()) {
			return place
		}
	}
	return driver.Place{}
}

// hasIPv6 is false if the kernel was started without IPv6, because the engine could then not assign
// such an address.
func hasIPv6() bool {
	_, err := os.Stat("/proc/sys/net/ipv6")
	return err == nil
}

// stopSignal is the signal's number, which every engine understands; empty for the image's.
func stopSignal(signal cluster.Signal) string {
	if signal == "" {
		return ""
	}
	return strconv.Itoa(signal.Number())
}

// environment lists the variables. A name without a value removes the image's variable.
func environment(spec cluster.WorkloadSpec) (lines []string) {
	for name, value := range spec.Environment {
		lines = append(lines, name+"="+value)
	}
	for _, name := range spec.UnsetEnvironment {
		if _, set := spec.Environment[name]; !set {
			lines = append(lines, name)
		}
	}
	slices.Sort(lines)
	return lines
}

// seconds rounds up to the engine's unit.
func seconds(d time.Duration) int {
	return int(math.Ceil(max(d-time.Duration(cluster.AtOnce), 0).Seconds()))
}
