package container

import (
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"

	"github.com/ciaocloud/ciao/cluster/node/driver/container/netplugin"
)

// The driver writes /etc/hosts even with an engine network, if possible: Docker 28.0 to 29.0.4
// write the address that a network plugin assigns as ::ffff:a.b.c.d.
const etcHosts = "/etc/hosts"

// etcFiles are the files that the engine writes only for containers that it connects.
var etcFiles = []string{"/etc/hostname", etcHosts, "/etc/resolv.conf"}

// writeEtcFiles writes the etcFiles that a container mounts from the driver. Call it before a
// start.
func writeEtcFiles(found container.InspectResponse) error {
	mounts := slices.DeleteFunc(slices.Clone(found.HostConfig.Mounts), func(m mount.Mount) bool { return !isHookMount(m) || m.Target == hookTarget })
	if len(mounts) == 0 {
		return nil
	}
	end, err := netplugin.ParseEndpoint(endpointOptions(found))
	if err != nil {
		return err
	}
	contents := etcContents(found, end)
	for _, m := range mounts {
		if err := writeEtcFile(m.Source, contents[m.Target]); err != nil {
			return err
		}
	}
	return nil
}

// etcContents returns the contents of the etcFiles as the engine would write them.
func etcContents(found container.InspectResponse, end netplugin.Endpoint) map[string]string {
	hosts := "127.0.0.1\tlocalhost\n::1\tlocalhost ip6-localhost ip6-loopback\nfe00::0\tip6-localnet\n" +
		"ff00::0\tip6-mcastprefix\nff02::1\tip6-allnodes\nff02::2\tip6-allrouters\n"
	for _, entry := range found.HostConfig.ExtraHosts {
		name, address, _ := strings.Cut(entry, ":")
		hosts += address + "\t" + name + "\n"
	}
	names := found.Config.Hostname
	if found.Config.Domainname != "" {
		names += "." + found.Config.Domainname
	}
	if short, _, qualified := strings.Cut(names, "."); qualified {
		names += " " + short
	}
	for _, address := range []netip.Prefix{end.Address, end.Address6} {
		if address.IsValid() {
			hosts += address.Addr().String() + "\t" + names + "\n"
		}
	}
	resolver := ""
	if domains := found.HostConfig.DNSSearch; len(domains) > 0 {
		resolver += "search " + strings.Join(domains, " ") + "\n"
	}
	if option(found, optionDockerDNS) != "" {
		resolver += "nameserver " + netplugin.DockerResolver + "\noptions ndots:0\n"
	} else {
		for _, server := range found.HostConfig.DNS {
			resolver += "nameserver " + server + "\n"
		}
	}
	return map[string]string{"/etc/hostname": found.Config.Hostname + "\n", etcHosts: hosts, "/etc/resolv.conf": resolver}
}

// writeEtcFile makes a file that every user of the container can read, whatever the umask is.
func writeEtcFile(name, content string) error {
	err := os.MkdirAll(filepath.Dir(name), 0o700)
	if err == nil {
		err = os.WriteFile(name, []byte(content), 0o644)
	}
	if err == nil {
		err = os.Chmod(name, 0o644)
	}
	return err
}
