package create

import (
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/guestos"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/ccloudvm/layer"
	"github.com/ciaocloud/ciao/ccloudvm/workload"
	"github.com/ciaocloud/ciao/templates"
)

// layerKey returns a digest of everything that decides the result of the set-up, except the
// contents of mounts (inputs.go). It is empty if the result must not be cached. It depends on no
// path or time of the host, so that layers can move.
func (c *creation) layerKey() (string, error) {
	r := c.record
	if len(r.Spec.VM.Drives) > 0 { // the set-up may have changed them
		return "", nil
	}
	config, err := c.configFor(r.UUID, false)
	if err != nil {
		return "", err
	}
	if other, err := c.configFor(uuid.NewString(), false); err != nil || other != config {
		return "", err
	}
	if strings.HasPrefix(config, "## template:") { // cloud-init fills in facts about the instance
		return "", nil
	}
	full, err := c.configFor(r.UUID, true)
	if err != nil {
		return "", err
	}
	var mentioned []ccloudvm.Mount
	for _, m := range c.trackedMounts() {
		if mentions(full, m, c.workspace.User) {
			mentioned = append(mentioned, ccloudvm.Mount{GuestPath: m.InGuest()})
		}
	}
	every := []string{c.workspace.User, c.workspace.HTTPProxy, c.workspace.HTTPSProxy, c.workspace.NoProxy}
	for _, name := range []string{"cloud-config.yaml", "cloud-config-end.yaml", "step.sh", "hosts.sh", "proxy.yaml", "proxy.py", "shell.sh"} {
		text, err := templates.Read("ccloudvm/" + name)
		if err != nil {
			return "", err
		}
		every = append(every, text)
	}
	every = append(every, c.Caller.Authorities().PEM...)
	every = append(every, r.Spec.VM.Egress...) // a set-up may have ignored a refused download
	if r.Spec.VM.Arch != "" {
		every = append(every, r.Spec.VM.Arch)
	}
	if r.Spec.Tools != nil {
		script, err := templates.Read("ccloudvm/tools.py")
		if err != nil {
			return "", err
		}
		every = append(every, script, fmt.Sprint(r.Spec.Tools, c.Caller.Mirrors(r.Spec)))
	}
	if a := r.Agent(); a != nil {
		script, err := templates.Read("ccloudvm/" + guestos.AgentScript)
		if err != nil {
			return "", err
		}
		every = append(every, script, a.Name, a.Package)
	}
	for _, name := range r.Spec.Programs {
		sum, err := contentDigest(c.program(name))
		if err != nil {
			return "", err
		}
		every = append(every, sum)
	}
	return layer.Digest(layer.Version, config, mentioned, r.Spec.CacheIgnore, every, c.workspace.UID, r.Image.Digest, r.Base, r.Spec.Packages, r.Spec.BIOS)
}

func contentDigest(path string) (string, error) {
	file, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer file.Close()
	hash := sha256.New()
	_, err = io.Copy(hash, file)
	return fmt.Sprintf("%x", hash.Sum(nil)), err
}

// configFor is the workload's cloud-config for an instance with that UUID, with or without the
// mounts that have no tag.
func (c *creation) configFor(id string, untagged bool) (string, error) {
	r := c.record
	var err error
	if c.workspace.PublicKey, err = c.PublicKey(); err != nil {
		return "", err
	}
	ws := c.workspace
	instance.Describe(r, &ws)
	ws.UUID, ws.Mounts, ws.Synced = id, nil, nil
	ws.Packages = wantsPackages(r.Spec, r.Image.Packages)
	for _, m := range r.Spec.VM.Mounts {
		if !untagged && strings.HasPrefix(m.Tag, ccloudvm.PathTag) {
			continue
		}
		if below, err := filepath.Rel(c.Layout.Dir(r.Name), m.Path); err == nil && !strings.HasPrefix(below, "..") {
			m.Path = filepath.Join("/instance", below)
		}
		ws.Mounts = append(ws.Mounts, instance.TemplateMount(m))
	}
	config, err := c.workload.CloudConfig(ws, workload.Source{}, workload.Source{})
	return string(config), err
}

// copied reports whether a share was copied into the guest. A layer must not contain such a copy.
func copied(shares []ccloudvm.Share) bool {
	return slices.ContainsFunc(shares, func(s ccloudvm.Share) bool { return s.Backend == ccloudvm.BackendSync })
}
