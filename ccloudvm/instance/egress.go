package instance

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"io/fs"
	"net"
	"net/url"
	"os"
	"path/filepath"

	"golang.org/x/net/http/httpproxy"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/egress"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/workload"
	"github.com/ciaocloud/ciao/templates"
)

// A sandbox is an instance with an egress allow-list, whose supervisor is its proxy (ADR 96).

const (
	egressLogFile = "egress.log"
	egressSocket  = "egress"
	// handOverFile is the copy of ccloudvm that QEMU runs. The original may be deleted while the
	// guest runs, or be in a directory that the guest can write.
	handOverFile = "ccloudvm"
)

// HandOverCommand is the hidden command that calls [egress.HandOver] with its standard input.
const HandOverCommand = "hand-over"

// EgressLog returns the log of an instance's refused requests.
func (l Layout) EgressLog(name string) *egress.Log {
	return &egress.Log{Path: l.file(name, egressLogFile)}
}

// confine restricts a sandbox's network so that the guest can connect only to the proxy.
func confine(n *qemu.UserNet, dir, sockets string) {
	n.Restrict = true
	n.Service = &qemu.Service{
		Address: egress.Address,
		Command: []string{filepath.Join(dir, handOverFile), HandOverCommand, filepath.Join(sockets, egressSocket)},
	}
}

// skipDNSWait keeps a sandbox's boot from waiting for a DNS server. It uses a credential, because
// the seed's network configuration counts only at the first boot, and an edit can make a sandbox
// later. systemd reads such credentials since version 256, and waits for DNS only in later ones.
func skipDNSWait(m *qemu.Machine) (err error) {
	if m.Boot.Kernel == "" { // built images have this drop-in, and fw_cfg has no room for its name
		m.Credentials["systemd.unit-dropin.systemd-networkd-wait-online.service"], err = templates.Read("ccloudvm/wait-online.conf")
	}
	return err
}

// copyHandOver installs handOverFile.
func (s *supervisor) copyHandOver() error {
	path := s.layout.file(s.record.Name, handOverFile)
	os.Remove(path)
	if !s.record.Spec.VM.Egress.Restricted() {
		return nil
	}
	if err := copyFile("/proc/self/exe", path); err != nil {
		return err
	}
	return os.Chmod(path, 0o700)
}

// serveEgress runs a sandbox's proxy until ctx ends.
func (s *supervisor) serveEgress(ctx context.Context) error {
	listener, err := egress.Listen(filepath.Join(s.sockets, egressSocket))
	if err != nil {
		return err
	}
	proxy := &egress.Proxy{List: s.allowList, Lookup: net.DefaultResolver.LookupNetIP, Log: s.layout.EgressLog(s.record.Name)}
	proxy.Remedy, proxy.Secrets, proxy.Authority = s.howToAllow, s.secrets, s.authority
	if p, err := workload.HostProxy(os.Getenv); err != nil {
		proxy.Upstream = func(*url.URL) (*url.URL, error) { return nil, err }
	} else {
		proxy.Upstream = (&httpproxy.Config{HTTPProxy: p.HTTP, HTTPSProxy: p.HTTPS, NoProxy: p.No}).ProxyFunc()
	}
	return proxy.Serve(ctx, listener)
}

// howToAllow is the proxy's Remedy.
func (s *supervisor) howToAllow(entry string) string {
	switch r, _ := s.live.get(); {
	case r.Throwaway.owned():
		return "to allow it, pass " + guest.Quote("--allow", entry)
	case !r.Complete:
		return "add " + entry + " to that list"
	}
	return "to allow it, run this on the host: " + guest.Quote("ccloudvm", "edit", s.record.Name, "--allow", entry)
}

// sandboxVariables direct the programs that ignore the usual variables to a sandbox's proxy.
func sandboxVariables() map[string]string {
	java := fmt.Sprintf("-Dhttp.proxyHost=%s -Dhttp.proxyPort=%d -Dhttps.proxyHost=%[1]s -Dhttps.proxyPort=%[2]d", egress.Address.Addr(), egress.Address.Port())
	return map[string]string{"NODE_USE_ENV_PROXY": "1", "JAVA_TOOL_OPTIONS": java + " -Daether.connector.http.useSystemProperties=true"}
}

// allowList reads the record's file, because s.live may lag behind an edit that has just returned.
func (s *supervisor) allowList() (ccloudvm.Egress, <-chan struct{}) {
	_, changed := s.live.get()
	var r Record
	if err := readJSON(s.layout.file(s.record.Name, recordFile), &r); err != nil {
		return ccloudvm.Egress{ccloudvm.EgressNone}, changed
	}
	return r.Spec.VM.Egress, changed
}

// A Sandbox is the allow-list of a project. It outlives the project's VMs, so that a guest cannot
// lift the restriction for a later VM by editing the project file.
type Sandbox struct {
	Dir    string          `json:"dir"`
	DirID  string          `json:"dir_id"`
	List   ccloudvm.Egress `json:"list"`
	InFile ccloudvm.Egress `json:"in_file"` // what the project file last said
	// Copy means that its last VM had a copy instead of a mount.
	Copy bool `json:"copy,omitempty"`
}

func (l Layout) sandboxes() string { return filepath.Join(l.State, "sandboxes") }

func (l Layout) sandboxFile(s Sandbox) string {
	return filepath.Join(l.sandboxes(), fmt.Sprintf("%.8x.json", sha256.Sum256([]byte(s.DirID))))
}

// SaveSandbox stores a project's allow-list.
func (m *Manager) SaveSandbox(s Sandbox) error {
	path := m.Layout.sandboxFile(s)
	if err := cmp.Or(os.MkdirAll(filepath.Dir(path), 0o700), writeJSON(path, s)); err != nil {
		return hostError("cannot save the project's egress allow-list", err)
	}
	return nil
}

// Sandboxes returns the allow-lists of all projects.
func (m *Manager) Sandboxes() ([]Sandbox, error) {
	names, _ := fs.Glob(os.DirFS(m.Layout.sandboxes()), "*.json") // the pattern is valid
	all := make([]Sandbox, len(names))
	for i, name := range names {
		path := filepath.Join(m.Layout.sandboxes(), name)
		if err := readJSON(path, &all[i]); err != nil {
			return nil, hostError("cannot read a project's egress allow-list; repair or delete "+path, err)
		}
	}
	return all, nil
}

// saveEdited saves a record after overrides. For a project's VM, --egress sets the project's list.
func (m *Manager) saveEdited(r *Record, o Overrides) error {
	if p := r.Project; p != nil && p.Dir != "" && len(o.Egress)+len(o.Allow) > 0 {
		s := Sandbox{Dir: p.Dir, DirID: p.DirID}
		_ = readJSON(m.Layout.sandboxFile(s), &s) // without one, the project file has no list
		s.List = r.Spec.VM.Egress
		if err := m.SaveSandbox(s); err != nil {
			return err
		}
	}
	return m.save(r)
}
