package singlevm

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/install"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
	"github.com/ciaocloud/ciao/internal/textfile"
	"github.com/ciaocloud/ciao/internal/yamlfile"
	"github.com/ciaocloud/ciao/ssntp/certs"
	"github.com/ciaocloud/ciao/templates"
)

// makeFiles makes the nodes' cluster files, founds the cluster on the first node, and makes the
// users' certificates and environments. It keeps what is there.
func (s *Setup) makeFiles(context.Context) error {
	if err := errors.Join(os.MkdirAll(s.layout.gateway(), 0o700), os.MkdirAll(s.layout.users(), 0o755)); err != nil {
		return err
	}
	if err := errors.Join(s.copyPrograms(), s.followNameServers(), s.keepStorage(), s.keepIngress()); err != nil {
		return err
	}
	nodes, err := s.wantNodes()
	if err != nil {
		return err
	}
	for _, n := range nodes {
		if err := s.writeClusterFile(n); err != nil {
			return err
		}
		if err := n.setHarness(); err != nil {
			return err
		}
	}
	var authority *certs.Authority
	for _, n := range s.layout.controllers() {
		if authority, err = n.member().Found(s.config.APINames...); err != nil {
			return err
		}
	}
	for _, n := range nodes {
		if n.member().Joined() { // its certificate may have expired while the machine was off
			err = errors.Join(err, n.member().Certify(authority))
		}
	}
	return errors.Join(err, s.issueUsers(authority))
}

// keepSettings leaves the existing cluster files alone, and gives a new one the settings of the
// first. Setup took them from its flags, its environment and the host name, which may all differ
// now, and a changed file restarts every daemon and CNCI.
func (s *Setup) keepSettings() error {
	present, err := config.Load(s.layout.ClusterFile())
	if err != nil {
		return fmt.Errorf("%w; `%s` writes the file again", err, s.layout.command("setup"))
	}
	s.config.TimeScale, s.config.Docker = present.TimeScale, present.Launcher.Docker
	s.keepFiles = true
	return nil
}

// keepStorage saves the part "storage" of the cluster files for this setup, later ones and later
// nodes.
func (s *Setup) keepStorage() error {
	if s.config.Storage == "" && !s.wantsCeph() {
		return nil
	}
	text, err := s.storageSection()
	if err != nil {
		return err
	}
	return replaceFile(s.layout.storageFile(), []byte(text), 0o600)
}

// storageSection returns the section of --ceph or --storage, or else the saved one, if any.
func (s *Setup) storageSection() (string, error) {
	if s.wantsCeph() {
		return s.layout.cephSection(), nil
	}
	if s.config.Storage == "" {
		saved, err := os.ReadFile(s.layout.storageFile())
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return "", fmt.Errorf("read the storage section of the cluster file: %w", err)
		}
		return string(saved), nil
	}
	part, err := os.ReadFile(s.config.Storage)
	if err != nil {
		return "", fmt.Errorf("%w: --storage: %w", cluster.ErrInvalid, err)
	}
	text, err := textfile.Decode(part)
	if err != nil {
		return "", fmt.Errorf("%w: --storage: %s: %w", cluster.ErrInvalid, s.config.Storage, err)
	}
	if !strings.HasPrefix(text, "storage:") {
		return "", fmt.Errorf("%w: --storage: %s must begin with the line `storage:`; docs/reference/cluster-file.md has its keys", cluster.ErrInvalid, s.config.Storage)
	}
	return text, nil
}

// issueUsers gives the operator and each tenant a certificate, and the file of environment
// variables that goes with it.
func (s *Setup) issueUsers(authority *certs.Authority) error {
	ids, err := s.tenantIDs()
	if err != nil {
		return err
	}
	if err := authority.Trusted().Save(s.layout.UserCA()); err != nil {
		return err
	}
	subjects := map[string]certs.Subject{OperatorName: certs.User(OperatorName, "admin")}
	for name, id := range ids {
		subjects[name] = certs.User(name, id)
	}
	for name, subject := range subjects {
		if err := install.IssueUser(authority, s.layout.User(name), subject); err != nil {
			return err
		}
	}
	for name, id := range ids {
		text, err := s.environmentText(name, id)
		if err != nil {
			return err
		}
		if err := replaceFile(s.layout.Environment(name), []byte(text), 0o644); err != nil {
			return err
		}
	}
	return s.giveToCaller()
}

// giveToCaller makes the users' files readable by whoever called sudo.
func (s *Setup) giveToCaller() error {
	uid, err := strconv.Atoi(os.Getenv("SUDO_UID"))
	if err != nil {
		return nil
	}
	caller, err := user.LookupId(strconv.Itoa(uid))
	if err != nil {
		return nil
	}
	gid, err := strconv.Atoi(caller.Gid)
	if err != nil {
		return fmt.Errorf("the group of %s: %w", caller.Username, err)
	}
	for _, name := range append([]string{OperatorName}, tenantNames...) {
		if err := os.Chown(s.layout.User(name), uid, gid); err != nil {
			return fmt.Errorf("give the certificate of %s to %s: %w", name, caller.Username, err)
		}
	}
	if ceph := s.layout.Ceph(); ceph.Created() {
		return os.Chown(ceph.AdminKeyring(), uid, gid)
	}
	return nil
}

// environmentText are the variables with which a tenant's user, who is an operator too on this
// machine, reaches the cluster, for a shell to evaluate.
func (s *Setup) environmentText(name, id string) (string, error) {
	var ceph string
	if s.wantsCeph() {
		ceph = s.layout.Ceph().Configuration()
	}
	return templates.Render("singlevm/environment.sh", struct {
		Controller, Tenant                             string
		Certificate, AdminCertificate, CA, ClusterFile string // files
		Programs                                       string // their folder
		Installed                                      bool   // that folder is a system's, and must not hide the user's own programs
		Ceph                                           string // its configuration file, after --ceph
	}{
		Controller:       s.layout.apis(),
		Tenant:           id,
		Certificate:      s.layout.User(name),
		AdminCertificate: s.layout.User(OperatorName),
		CA:               s.layout.UserCA(),
		ClusterFile:      s.layout.controllers()[0].member().ClusterFile(),
		Programs:         s.config.Programs,
		Installed:        slices.Contains(filepath.SplitList(standardPath), s.config.Programs),
		Ceph:             ceph,
	})
}

// clusterFile is what the template of the cluster file sees.
type clusterFile struct {
	Version, Name      string
	TimeScale          float64
	Address            string // of the machine, for the cluster
	SSNTPPort, APIPort int    // of the node as a controller
	Hub                string // the scheduler that it knows at first
	API                string // the controller that it knows at first; empty on that controller
	Placement          string
	MemoryStore        bool
	Docker             string // address of the engine
	Hostname           string // of the node
	Number             int    // of the node
	Emulated           string // the value of bat.EmulatedLabel, if the node has it

	PKI, Scheduler, Controller, Launcher string // folders

	Underlay string
	Blocked  []string // prefixes that tenants do not reach
}

// writeClusterFile writes the file that a node's daemons read.
func (s *Setup) writeClusterFile(n Node) error {
	if s.keepFiles && exists(n.member().ClusterFile()) {
		return nil
	}
	text, err := s.clusterFileText(n)
	if err == nil {
		_, err = install.WriteClusterFile(n.member().ClusterFile(), text)
	}
	return err
}

// clusterFileText returns a node's cluster file as setup would write it.
func (s *Setup) clusterFileText(n Node) (string, error) {
	hostname, err := n.Hostname()
	if err != nil {
		return "", err
	}
	if n.replicated() {
		return s.controllerFileText(n, hostname)
	}
	first := s.layout.controllers()[0]
	present, _ := config.Load(first.member().ClusterFile()) // a new cluster has none
	var api string
	if n != first {
		api = first.address(config.APIPort)
	}
	text, err := templates.Render("singlevm/cluster.yaml", clusterFile{
		Version: config.Version, Name: ClusterName, TimeScale: s.config.TimeScale, Address: HostAddress,
		SSNTPPort: n.port(config.SSNTPPort), APIPort: n.port(config.APIPort), Hub: first.address(config.SSNTPPort), API: api,
		Docker: cmp.Or(s.config.Docker, s.engine.DaemonHost()), Hostname: hostname, Number: n.Number, Emulated: emulation(),
		PKI: n.Files().PKI(), Scheduler: n.Files().scheduler(), Controller: n.Files().Controller(), Launcher: n.Directory(),
		Placement:   cmp.Or(s.config.Placement, present.Scheduler.Placement, config.Spread),
		MemoryStore: n == first && *cmp.Or(s.config.MemoryStore, &present.Controller.Store.Memory),
		Underlay:    UnderlayBridge, Blocked: []string{underlayPrefix, underlayPrefix6},
	})
	if err != nil {
		return "", err
	}
	storage, err := s.storageSection()
	if err != nil {
		return "", err
	}
	if n.Number == 1 && !ingressLines.MatchString(storage) {
		text += keptSection(n.member().ClusterFile(), ingressLines)
	}
	if n.Number == 1 && !webLines.MatchString(storage) {
		text += keptSection(n.member().ClusterFile(), webLines)
	}
	if n == first && !webLines.MatchString(storage) {
		if text, err = n.member().WithWeb(text, s.config.WebURL); err != nil {
			return "", err
		}
	}
	return text + storage, nil
}

// controllerFileText returns the cluster file of one of several controllers. Promotions and
// adoptions have written parts of it, so setup changes only what its flags and the machine decide.
// The first controller gets the cluster-wide keys, and the others adopt them.
func (s *Setup) controllerFileText(n Node, hostname string) (string, error) {
	file := n.member().ClusterFile()
	before, err := os.ReadFile(file)
	if err != nil {
		return "", err
	}
	storage, err := s.storageSection()
	if err != nil {
		return "", err
	}
	keys := map[string]any{}
	if storage != "" {
		if err := yaml.Load([]byte(storage), &keys); err != nil {
			return "", fmt.Errorf("%w: --storage: %w", cluster.ErrInvalid, err)
		}
	}
	keys["time_scale"], keys["launcher.hostname"], keys["launcher.docker"] = s.config.TimeScale, hostname, cmp.Or(s.config.Docker, s.engine.DaemonHost())
	first := n == s.layout.controllers()[0]
	if first && s.config.Placement != "" {
		keys["scheduler.placement"] = s.config.Placement
	}
	text, err := yamlfile.Set(string(before), keys)
	if err == nil && first {
		text, err = n.member().WithWeb(text, s.config.WebURL)
	}
	if err != nil {
		return "", err
	}
	had, _ := config.Parse(file, before) // replicated has read it
	if now, err := config.Parse(file, []byte(text)); err == nil && reflect.DeepEqual(had, now) {
		return string(before), nil // another layout would restart the daemons
	}
	return text, nil
}

// The sections of a cluster file that a repeated setup preserves.
var (
	webLines     = lazyregexp.New(`(?m)^web:` + sectionBody)
	ingressLines = lazyregexp.New(`(?m)^ingress:` + sectionBody)
)

const sectionBody = `.*\n(?:(?:[ #].*)?\n)*`

// keptSection returns the text of one section of a cluster file.
func keptSection(file string, lines *lazyregexp.Regexp) string {
	text, _ := os.ReadFile(file) // a new cluster has none
	return lines.FindString(strings.TrimSuffix(string(text), "\n") + "\n")
}

func exists(name string) bool {
	_, err := os.Stat(name)
	return err == nil
}
