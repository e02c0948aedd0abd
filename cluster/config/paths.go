package config

import "path/filepath"

// Names of the daemons' certificates in the PKI directory.
const (
	ControllerCertificate = "controller"
	APICertificate        = "api"
	SchedulerCertificate  = "scheduler"
	LauncherCertificate   = "launcher"
)

// CertificateFile is a daemon's certificate in the PKI directory.
func (p PKI) CertificateFile(name string) string { return filepath.Join(p.Directory, name+".pem") }

// KeyFile is the key of CertificateFile.
func (p PKI) KeyFile(name string) string { return filepath.Join(p.Directory, name+"-key.pem") }

// AdminFile has the certificate and key with which root of the first machine is an operator. It is
// beside the directory.
func (p PKI) AdminFile() string { return filepath.Join(filepath.Dir(p.Directory), "admin.pem") }

// CAFile is the certificate of the authority that everybody in the cluster trusts.
func (p PKI) CAFile() string { return filepath.Join(p.Directory, "ca.pem") }

// CAKeyFile is the authority's key, which only the controller's machine has.
func (p PKI) CAKeyFile() string { return filepath.Join(p.Directory, "ca-key.pem") }

// RotationCodeFile has the code with which an operator has confirmed this machine after a theft.
func (p PKI) RotationCodeFile() string { return filepath.Join(p.Directory, "rotation-code") }

// StorageDirectory has a node's volumes.
func (l Launcher) StorageDirectory() string { return filepath.Join(l.Directory, "volumes") }

// OpenPortsFile lists the ports that the launcher has opened in firewalld.
func (l Launcher) OpenPortsFile() string { return filepath.Join(l.Directory, "open-ports.json") }

// MeshFile has the cluster's members, and says whether tunnels are encrypted.
func (l Launcher) MeshFile() string { return filepath.Join(l.Directory, "mesh.json") }

// WireGuardKeyFile has the node's private WireGuard key.
func (l Launcher) WireGuardKeyFile() string { return filepath.Join(l.Directory, "wireguard.key") }

// WayOutFile has the machine's settings from before its CNCIs left by it.
func (l Launcher) WayOutFile() string { return filepath.Join(l.Directory, "way-out.json") }

// ImagesDirectory has the contents of uploaded images. Controllers that share an etcd cluster must
// share this directory as well.
func (c Controller) ImagesDirectory() string { return filepath.Join(c.Directory, "images") }

// StoreDirectory has the embedded store.
func (c Controller) StoreDirectory() string { return filepath.Join(c.Directory, "etcd") }

// NodesFile lists the nodes of a store in memory.
func (c Controller) NodesFile() string { return filepath.Join(c.Directory, "nodes.json") }

// TapSocket shows the frames that pass the scheduler.
func (s Scheduler) TapSocket() string { return filepath.Join(s.Directory, "tap.sock") }

// StandbySocket is where a controller tells its machine's scheduler whether it leads.
func (s Scheduler) StandbySocket() string { return filepath.Join(s.Directory, "standby.sock") }

// ControllersFile has the addresses of controllers and schedulers that a node has learned. Every
// daemon of the machine may read it.
func (p PKI) ControllersFile() string { return filepath.Join(p.Directory, "controllers.json") }

// SettingsFile records the cluster-wide settings that a controller last stored or adopted.
func (c Controller) SettingsFile() string { return filepath.Join(c.Directory, "settings.json") }
