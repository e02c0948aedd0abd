package singlevm

import (
	"path/filepath"

	"github.com/ciaocloud/ciao/cluster/node/storage/ceph/miniceph"
)

// Names and addresses of the cluster's underlay. 198.51.100.0/24 is TEST-NET-2 (RFC 5737), as
// ciao's own singlevm had it.
const (
	ClusterName    = "singlevm"
	UnderlayBridge = "ciao_br"
	underlayHost   = "ciaovlan" // the machine's own place on the bridge
	// A bridge without ports has no carrier, and then neither have the macvlans on it: this pair is
	// a port that is always up.
	underlayCarrier    = "ciao_port"
	underlayCarrierEnd = "ciao_port_end"
	underlayPrefix     = "198.51.100.0/24"
	HostAddress        = "198.51.100.1"
	leaseFirst         = "198.51.100.50"
	leaseLast          = "198.51.100.250"
	// Of IPv6 the underlay has unique local addresses (RFC 4193), where the machine's kernel has
	// IPv6.
	underlayPrefix6 = "fd6a:90c4:1be7::/64"
	hostAddress6    = "fd6a:90c4:1be7::1"
)

// DefaultDirectory is where everything is kept.
const DefaultDirectory = "/var/lib/ciao/singlevm"

// Layout is where things are below the cluster's directory.
type Layout struct{ Root string }

func (l Layout) PKI() string   { return filepath.Join(l.Root, "pki") }
func (l Layout) users() string { return filepath.Join(l.Root, "users") }

// certificate and key
func (l Layout) User(name string) string     { return filepath.Join(l.users(), name+".pem") }
func (l Layout) UserCA() string              { return filepath.Join(l.users(), "ca.pem") }
func (l Layout) Environment(n string) string { return filepath.Join(l.users(), n+".env") }
func (l Layout) ClusterFile() string         { return filepath.Join(l.Root, "cluster.yaml") }

// part of all cluster files, if it is there
func (l Layout) storageFile() string { return filepath.Join(l.Root, "storage.yaml") }
func (l Layout) ingressFile() string { return filepath.Join(l.Root, "ingress") } // exists after --ingress
func (l Layout) tenantsFile() string { return filepath.Join(l.Root, "tenants.json") }
func (l Layout) Controller() string  { return filepath.Join(l.Root, "controller") }
func (l Layout) scheduler() string   { return filepath.Join(l.Root, "scheduler") }
func (l Layout) Launcher() string    { return filepath.Join(l.Root, "launcher") }

// a directory for each, named by its number
func (l Layout) nodes() string   { return filepath.Join(l.Root, "nodes") }
func (l Layout) Daemons() string { return filepath.Join(l.Root, "daemons") }
func (l Layout) gateway() string { return filepath.Join(l.Root, "gateway") }

// there while the engine is given the image
func (l Layout) importing() string          { return filepath.Join(l.Root, "importing") }
func (l Layout) program(name string) string { return filepath.Join(l.Root, "programs", name) }
func (l Layout) lock() string               { return filepath.Join(l.Root, "lock") }
func (l Layout) leases() string             { return filepath.Join(l.gateway(), "leases") }

// exists after --ceph
func (l Layout) Ceph() miniceph.Cluster {
	return miniceph.Cluster{Directory: filepath.Join(l.Root, "ceph")}
}

// of the machine, at the moment
func (l Layout) nameServers() string { return filepath.Join(l.gateway(), "resolv.conf") }

// of the file that an image was last uploaded from
func (l Layout) digestFile(image string) string { return filepath.Join(l.Root, image+".digest") }
