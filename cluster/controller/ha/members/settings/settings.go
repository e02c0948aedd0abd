// Package settings keeps the cluster-wide keys of the cluster file the same on all controllers.
//
// The store has the cluster's settings, encrypted. Each controller records which values it has
// stored or adopted, so any other value in its files is an operator's edit. A [Keeper] stores
// edits, and reports the keys that are merely old. [Adopt] updates those, and leaves edits alone.
//
// Guarantees: an old value never replaces a newer one, even if an adoption was killed half way;
// keys that are only valid together are stored together; an operator's files are never written.
package settings

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// key is a cluster-wide key of the cluster file.
type key struct {
	path  string
	value any    // in one cluster file
	group string // an edit of one key stores its whole group; empty is the key alone
	file  bool   // value is the name of a file, whose content is shared
	// daemon keys configure the web daemon, which a node may have had before its promotion.
	daemon bool
}

// Groups of keys.
const (
	serving = "serving"
	login   = "login"
)

// Values that stand for something that differs between machines.
const (
	ownHost    = "*"             // in web.listen: an address of the machine
	selfSigned = `"self-signed"` // of a key that names SelfSignedFile
)

func keysOf(c config.Cluster) []key {
	web, oidc := c.Web, c.Web.OIDC
	if _, port, specific := specificHost(web.Listen); specific {
		web.Listen = net.JoinHostPort(ownHost, port)
	}
	return []key{
		{path: "scheduler.cpu_ratio", value: c.Scheduler.CPURatio},
		{path: "scheduler.memory_ratio", value: c.Scheduler.MemoryRatio},
		{path: "scheduler.disk_ratio", value: c.Scheduler.DiskRatio},
		{path: "scheduler.placement", value: c.Scheduler.Placement},
		{path: "controller.cnci_idle", value: c.Controller.CNCIIdle},
		{path: "controller.keep_deleted", value: cluster.Duration(c.Controller.KeepsDeleted())},
		{path: "controller.node_grace", value: c.Controller.NodeGrace},
		{path: "controller.queue", value: c.Controller.Queue},
		{path: "controller.max_image_mib", value: c.Controller.MaxImage},
		{path: "launcher.cpu_model", value: c.Launcher.CPUModel},
		{path: "storage.filesystems", value: c.Storage.Filesystems},
		{path: "ingress.dns_hook", value: c.Ingress.DNSHook},
		{path: "web.url", value: web.URL, group: serving},
		{path: "web.listen", value: web.Listen, group: serving, daemon: true},
		{path: "web.proxies", value: web.Proxies, group: serving, daemon: true},
		{path: "web.certificate", value: web.Certificate, group: serving, daemon: true, file: true},
		{path: "web.key", value: web.Key, group: serving, daemon: true, file: true},
		{path: "web.require_second_factor", value: web.RequireSecondFactor, group: login},
		{path: "web.oidc.issuer", value: oidc.Issuer, group: login},
		{path: "web.oidc.client_id", value: oidc.ClientID, group: login},
		{path: "web.oidc.client_secret_file", value: oidc.ClientSecretFile, group: login, file: true},
		{path: "web.oidc.label", value: oidc.Label, group: login},
		{path: "web.oidc.scopes", value: oidc.Scopes, group: login},
		{path: "web.oidc.ca", value: oidc.CA, group: login, file: true},
		{path: "web.oidc.new_users.domains", value: oidc.NewUsers.Domains, group: login},
		{path: "web.oidc.new_users.claims", value: oidc.NewUsers.Claims, group: login},
	}
}

func (k key) unit() string { return cmp.Or(k.group, k.path) }

// same reports whether two settings agree on the key.
func (k key) same(a, b cluster.ControllerSettings) bool {
	return a.Keys[k.path] == b.Keys[k.path] && bytes.Equal(a.Files[k.path], b.Files[k.path])
}

// specificHost splits an address to listen on, and reports whether only one machine can use it.
func specificHost(listen string) (host, port string, specific bool) {
	host, port, _ = net.SplitHostPort(listen) // web.listen may also be empty, or a word
	ip, _ := netip.ParseAddr(host)
	return host, port, host != "" && host != "localhost" && !ip.IsLoopback() && !ip.IsUnspecified()
}

// SelfSignedFile has the web UI's default certificate and its key. All controllers use the same
// one, so that a browser's exception holds for each.
func SelfSignedFile(pki config.PKI) string { return pki.CertificateFile("web-self-signed") }

// copies is the directory of the files that the machine has adopted.
func copies(pki config.PKI) string { return filepath.Join(pki.Directory, "shared") }

// isCopy reports whether a file is ciao's own, and not an operator's.
func isCopy(pki config.PKI, file string) bool {
	return file == SelfSignedFile(pki) || filepath.Dir(file) == copies(pki)
}

// local are the settings of one machine.
type local struct {
	cluster.ControllerSettings
	keys []key
	// broken says, by group, why its files cannot be used.
	broken map[string]error
}

// Read returns a controller's settings: from its cluster file, the files that this names, and the
// API's certificate.
func Read(c config.Cluster) (cluster.ControllerSettings, error) {
	own := read(c)
	return own.ControllerSettings, own.problem()
}

func (l local) problem() error { return errors.Join(l.broken[serving], l.broken[login]) }

func read(c config.Cluster) local {
	l := local{keys: keysOf(c), broken: map[string]error{}}
	l.Keys, l.Files, l.APINames = map[string]string{}, map[string][]byte{}, apiNames(c)
	for _, k := range l.keys {
		if !k.file {
			text, _ := json.Marshal(k.value) // validation has refused NaN
			if !slices.Contains([]string{`""`, "false", "null", "[]", "{}"}, string(text)) {
				l.Keys[k.path] = string(text)
			}
			continue
		}
		name := k.value.(string)
		if name == "" {
			continue
		}
		content, err := config.ReadFile(name)
		if err != nil {
			l.broken[k.group] = fmt.Errorf("%s: %w", k.path, err)
			continue
		}
		if l.Files[k.path] = content; name == SelfSignedFile(c.PKI) {
			l.Keys[k.path] = selfSigned
		}
	}
	if c.Web.Certificate != "" && l.broken[serving] == nil {
		// A renewal replaces the two files one after the other.
		if _, err := tls.X509KeyPair(l.Files["web.certificate"], l.Files["web.key"]); err != nil {
			l.broken[serving] = fmt.Errorf("%w: web.certificate and web.key are not a PEM certificate and its key: %w", cluster.ErrInvalid, err)
		}
	}
	return l
}

// apiNames are the names in the API's certificate that do not name this machine.
func apiNames(c config.Cluster) []string {
	certificate, err := certs.LoadCertificate(c.PKI.CertificateFile(config.APICertificate))
	if err != nil {
		return nil // a node has none before its promotion, and a controller does not start without
	}
	hostname, _ := os.Hostname()
	own := []string{"localhost", "127.0.0.1", hostname}
	for _, address := range append([]string{c.Controller.Address, c.Scheduler.Listen}, c.Scheduler.Addresses...) {
		host, _, _ := net.SplitHostPort(address)
		own = append(own, host)
	}
	return slices.DeleteFunc(certs.Inspect(certificate).Names, func(name string) bool { return slices.Contains(own, name) })
}
