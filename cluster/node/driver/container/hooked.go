package container

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/system"
	"github.com/docker/docker/api/types/versions"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/container/netplugin"
)

// A hooked container has the engine's networking disabled, which on Docker 20.10 more than halves
// the cost of starting it. The node's hook attaches its port, and the driver writes its files in
// /etc (docs/adr/0060). Other containers have an engine network (network.go).

// labelEndpoint holds the options of a hooked container's first endpoint as JSON, because the
// engine creates such a container without endpoints. Later endpoints are on the network "none".
const labelEndpoint = "ciao.endpoint"

// hookTarget is where a container mounts the hook. /dev is a tmpfs, so the root stays unchanged,
// and workloads cannot mount anything there.
const hookTarget = "/dev/.ciao"

// errUnreachable means that the engine cannot use the hook or the driver's etcFiles.
var errUnreachable = errors.New("the Docker Engine cannot use the launcher's files")

// errHookLost is returned for a hooked container whose node no longer has a hook.
var errHookLost = fmt.Errorf("%w: this container needs FUSE, which is unavailable on its node; no data is lost: ask an operator to restore /dev/fuse and restart the launcher",
	cluster.ErrUnavailable)

func isHooked(found container.InspectResponse) bool {
	return found.Config.NetworkDisabled && found.HostConfig.NetworkMode.IsNone()
}

// hooking caches whether the engine supports hooked containers.
type hooking struct {
	mu        sync.Mutex
	known     bool
	directory string // holds the containers' etcFiles; empty if the engine's data is not local
	usable    bool

	selinux atomic.Bool // the engine confines containers; valid after hookSupport
}

// forget invalidates the cache, because the engine may have restarted with other settings.
func (g *hooking) forget() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.known = false
}

func (g *hooking) disable() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.usable = false
}

// hookSupport returns the directory for etcFiles, and whether new containers can be hooked.
func (d *Driver) hookSupport(ctx context.Context) (directory string, usable bool, err error) {
	g := &d.hooking
	g.mu.Lock()
	known, directory, usable := g.known, g.directory, g.usable
	g.mu.Unlock()
	if known || !strings.HasPrefix(d.engine().DaemonHost(), "unix://") {
		return directory, usable, nil
	}
	info, err := d.info(ctx)
	if err != nil {
		return "", false, err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.known, g.directory, g.usable = true, "", false
	g.selinux.Store(slices.Contains(info.SecurityOptions, "name=selinux"))
	if exists(info.DockerRootDir) {
		// Tenants can write to these files, so keep them on the same disk as the containers.
		g.directory = filepath.Join(info.DockerRootDir, netplugin.Name(d.config.Cluster, d.config.Node))
		g.usable = canHook(info)
	}
	return g.directory, g.usable, nil
}

// canHook reports whether an engine's containers trigger the hook and can use the driver's files.
// The hook relies on runc resolving bind mounts inside the container's network namespace.
func canHook(info system.Info) bool {
	return info.DefaultRuntime == "runc" && !slices.ContainsFunc(info.SecurityOptions, func(option string) bool {
		name, _, _ := strings.Cut(strings.TrimPrefix(option, "name="), ",")
		return name == "userns" || name == "rootless" || name == "selinux"
	})
}

// needsEngineNetwork reports whether a workload needs features that the hook lacks. For example, if
// it has its own DNS servers, 127.0.0.11 must fall back to them for names that the gateway refuses,
// which a NAT rule cannot do.
func needsEngineNetwork(instance driver.Instance) bool {
	spec := instance.Spec
	return !instance.Network.Gateway.IsValid() || sysctlOrderMatters(spec) || spec.DockerDNS && (len(spec.DNS) > 0 || !netplugin.CanRedirectDNS())
}

// sysctlOrderMatters reports whether a sysctl must be set before eth0 is configured, or before
// another sysctl. runc sets them afterwards, in random order.
func sysctlOrderMatters(spec cluster.WorkloadSpec) bool {
	for name := range spec.Sysctls {
		overridden := strings.Replace(name, ".all.", ".eth0.", 1)
		if name == "net.ipv4.ip_forward" {
			overridden = "net.ipv4.conf.eth0.forwarding"
		}
		if _, set := spec.Sysctls[overridden]; set && overridden != name || strings.Contains(name, ".conf.default.") {
			return true
		}
	}
	return false
}

// requestHooked creates a hooked container. It returns errUnreachable if that is not possible.
func (d *Driver) requestHooked(ctx context.Context, instance driver.Instance, config container.Config, host container.HostConfig) error {
	if needsEngineNetwork(instance) {
		return errUnreachable
	}
	config.Labels = maps.Clone(config.Labels)
	options, _ := json.Marshal(endpoint(instance, "").DriverOpts) // it holds only strings
	config.NetworkDisabled, config.Labels[labelEndpoint] = true, string(options)
	host.NetworkMode, host.Sysctls = network.NetworkNone, runtimeSysctls(instance.Spec)
	host.Mounts = append(slices.Clone(host.Mounts), mount.Mount{Type: mount.TypeBind, Source: d.ports.Source(instance.ID), Target: hookTarget, ReadOnly: true})
	return d.requestWithFiles(ctx, instance.ID, &config, host, nil, etcFiles...)
}

// requestWithFiles creates a container that mounts the given etcFiles from the driver. It returns
// errUnreachable if the engine cannot use those files or the hook.
func (d *Driver) requestWithFiles(ctx context.Context, id string, config *container.Config, host container.HostConfig,
	networks *network.NetworkingConfig, files ...string) error {
	directory, usable, err := d.hookSupport(ctx)
	if err != nil {
		return err
	} else if !usable {
		return errUnreachable
	}
	host.Mounts = slices.Clone(host.Mounts)
	for _, target := range files {
		if mountsAt(host, target) { // the workload's mount takes precedence
			continue
		}
		source := filepath.Join(directory, id, filepath.Base(target))
		if err := writeEtcFile(source, ""); err != nil { // each start fills it
			return err
		}
		host.Mounts = append(host.Mounts, mount.Mount{Type: mount.TypeBind, Source: source, Target: target, ReadOnly: host.ReadonlyRootfs})
	}
	err = d.request(ctx, id, config, &host, networks)
	if err != nil && (strings.Contains(err.Error(), string(d.ports)) || strings.Contains(err.Error(), directory)) {
		d.log.Debug("the engine sets up the container's network", "instance", id, "reason", err)
		return errUnreachable
	}
	return err
}

// runtimeSysctls returns the sysctls of a hooked container. runc sets them after the mounts, when
// eth0 exists. Since API 1.46 the engine treats names that contain ".eth0." as endpoint settings,
// so those names are written with slashes, as sysctl(8) allows.
func runtimeSysctls(spec cluster.WorkloadSpec) map[string]string {
	sysctls := maps.Clone(spec.Sysctls)
	for _, name := range spec.PortSysctls() {
		sysctls[strings.ReplaceAll(name, ".", "/")] = sysctls[name]
		delete(sysctls, name)
	}
	return sysctls
}

func mountsAt(host container.HostConfig, target string) bool {
	_, tmpfs := host.Tmpfs[target]
	return tmpfs || slices.ContainsFunc(host.Mounts, func(m mount.Mount) bool { return absolute(m.Target) == target })
}

// isHookMount reports whether m mounts the hook or one of the etcFiles. Volumes and configuration
// mounts differ in that they set a propagation mode.
func isHookMount(m mount.Mount) bool {
	return m.Type == mount.TypeBind && (m.BindOptions == nil || m.BindOptions.Propagation == "") &&
		(m.Target == hookTarget || slices.Contains(etcFiles, m.Target))
}

// expect writes the ticket of a hooked container that is about to start.
func (d *Driver) expect(id string, found container.InspectResponse) error {
	if !d.ports.Exists() {
		return errHookLost
	}
	end, err := netplugin.ParseEndpoint(endpointOptions(found))
	if err != nil {
		return err
	}
	ticket := netplugin.Ticket{
		Container: found.ID,
		Endpoint:  end,
		Loopback6: versions.GreaterThanOrEqualTo(d.engine().ClientVersion(), "1.45"), // as Docker 26 and newer do
		DockerDNS: option(found, optionDockerDNS) != "",
	}
	if err := d.ports.Expect(id, ticket); err != nil {
		return fmt.Errorf("prepare the container's network interface: %w: %w", cluster.ErrUnavailable, err)
	}
	return nil
}

// checkPassed checks that the hook ran during a container's start, whose result is started. A
// container running without its port is killed; the next Create gives it an engine network.
func (d *Driver) checkPassed(ctx context.Context, id string, started error) error {
	switch {
	case started != nil && strings.Contains(started.Error(), string(d.ports)):
		return fmt.Errorf("%w: the container did not get its network interface; the launcher's log has the cause", cluster.ErrUnavailable)
	case started != nil || d.ports.Passed(id):
		return started
	}
	d.hooking.disable()
	if err := d.Stop(ctx, id, 0); err != nil {
		return err
	}
	return fmt.Errorf("%w: the container started without its network interface and was stopped; retrying with a Docker network", cluster.ErrUnavailable)
}

// forgetHooked removes the files and records of a deleted instance.
func (d *Driver) forgetHooked(ctx context.Context, id string) error {
	directory, _, err := d.hookSupport(ctx)
	if err == nil && directory != "" && filepath.IsLocal(id) {
		err = errors.Join(os.RemoveAll(filepath.Join(directory, id)), d.ports.Forget(id))
	}
	return classify("remove the network files of instance "+id, err)
}

// forgetAllHooked removes the files and records of all instances.
func (d *Driver) forgetAllHooked(ctx context.Context) error {
	directory, _, err := d.hookSupport(ctx)
	if err == nil && directory != "" {
		err = errors.Join(os.RemoveAll(directory), d.ports.ForgetAll())
	}
	return classify("remove the network files of this node's containers", err)
}
