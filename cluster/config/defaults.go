package config

import (
	"net"
	"net/netip"
	"path/filepath"
	"strconv"
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

// setDefaults fills in the defaults.
func (c *Cluster) setDefaults() {
	setDefault(&c.PKI.Directory, "/etc/ciao/pki")
	setDefault(&c.PKI.Revoked, filepath.Join(c.PKI.Directory, "revoked.pem"))
	setDefault(&c.TimeScale, 1)
	setDefault(&c.LogLevel, "info")
	usual := cluster.DefaultOvercommit()
	setDefault(&c.Scheduler.CPURatio, usual.CPU)
	setDefault(&c.Scheduler.MemoryRatio, usual.Memory)
	setDefault(&c.Scheduler.DiskRatio, usual.Disk)
	setDefault(&c.Scheduler.Placement, FirstFit)
	setDefault(&c.Scheduler.Listen, ":"+strconv.Itoa(SSNTPPort))
	setDefault(&c.Controller.Listen, ":"+strconv.Itoa(APIPort))
	setDefault(&c.Controller.Address, reachable(c.Controller.Listen))
	setDefault(&c.Scheduler.Directory, "/var/lib/ciao/scheduler")
	setDefault(&c.Controller.Directory, "/var/lib/ciao/controller")
	if len(c.Controller.Store.Endpoints) > 0 {
		setDefault(&c.Controller.Store.Prefix, "ciao/"+c.Name)
	}
	setDefault(&c.Controller.CNCIIdle, cluster.Duration(5*time.Minute))
	setDefault(&c.Controller.NodeGrace, cluster.Duration(30*time.Second))
	setDefault(&c.Controller.Queue, cluster.Duration(30*time.Second))
	setDefault(&c.Controller.MaxImage, 64<<10)
	setDefault(&c.Launcher.ImageCacheMiB, 20<<10)
	setDefault(&c.Launcher.MovePort, MovePort)
	setDefault(&c.Launcher.Directory, "/var/lib/ciao/launcher")
	setDefault(&c.Launcher.Docker, "unix:///var/run/docker.sock")
	setDefault(&c.Launcher.ReserveMemoryMiB, 512)
	setDefault(&c.Launcher.Statistics, cluster.Duration(6*time.Second))
	setDefault(&c.Launcher.GuestGrace, cluster.Duration(2*time.Minute))
	if c.Storage.Ceph.Pool != "" {
		setDefault(&c.Storage.Ceph.Configuration, "/etc/ceph/ceph.conf")
		setDefault(&c.Storage.Ceph.User, "ciao")
		setDefault(&c.Storage.Ceph.Keyring, "/etc/ceph/ceph.client."+c.Storage.Ceph.User+".keyring")
	}
	setDefault(&c.Network.External, OwnAddress)
	c.Web.setDefaults()
	c.Edge.setDefaults()
	if len(c.Launcher.Roles) == 0 {
		c.Launcher.Roles = []string{string(cluster.Compute), string(cluster.Network)}
	}
}

// reachable returns a listening address if others can use it as it is, otherwise nothing.
func reachable(listen string) string {
	host, _, err := net.SplitHostPort(listen)
	if ip, _ := netip.ParseAddr(host); err != nil || host == "" || ip.IsUnspecified() {
		return ""
	}
	return listen
}

func setDefault[T comparable](field *T, value T) {
	var zero T
	if *field == zero {
		*field = value
	}
}
