package instance

import (
	"bufio"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/workload"
	"github.com/ciaocloud/ciao/templates"
)

// layerKey is the digest of all that decides what the disk holds after the set-up. It is empty for
// an instance that nobody else could be like.
func (c *creation) layerKey() (string, error) {
	r := c.record
	if len(r.Spec.VM.Drives) > 0 { // a set-up may have worked on them
		return "", nil
	}
	config, err := c.configFor(r.UUID)
	if err != nil {
		return "", err
	}
	if other, err := c.configFor(uuid.NewString()); err != nil || other != config {
		return "", err
	}
	every := []string{c.workspace.User, c.workspace.PublicKey}
	for _, name := range []string{"cloud-config.yaml", "cloud-config-end.yaml"} {
		text, err := templates.Read("ccloudvm/" + name)
		if err != nil {
			return "", err
		}
		every = append(every, text)
	}
	files := map[string]fileState{r.Image.Disk: {}}
	for _, name := range r.Spec.Programs {
		files[c.program(name)] = fileState{}
	}
	for path := range files {
		if files[path], err = stateOf(path); err != nil {
			return "", err
		}
	}
	return digest(layerVersion, config, every, c.workspace.UID, r.Image.Digest, files, r.Spec.Packages, r.Spec.BIOS)
}

// configFor is the workload's cloud-config for an instance with that UUID.
func (c *creation) configFor(id string) (string, error) {
	r := c.record
	user, err := guest.EnsureKey(c.Layout.KeyFile(), "ccloudvm")
	if err != nil {
		return "", hostError("cannot make the key of your instances", err)
	}
	c.workspace.PublicKey = user.PublicLine
	ws := c.workspace
	ws.Hostname, ws.UUID = r.Name, id
	if r.Address.IsLoopback() {
		ws.HostIP = r.Address.String()
	}
	ws.Packages, ws.Networks = wantsPackages(r.Spec, r.Image.Packages), r.networks()
	for _, m := range r.Spec.VM.Mounts {
		if strings.HasPrefix(m.Tag, ccloudvm.PathTag) {
			continue
		}
		if below, err := filepath.Rel(c.Layout.Dir(r.Name), m.Path); err == nil && !strings.HasPrefix(below, "..") {
			m.Path = filepath.Join("/instance", below)
		}
		ws.Mounts = append(ws.Mounts, ninePMount(m))
	}
	config, err := c.workload.CloudConfig(ws, workload.Source{}, workload.Source{})
	return string(config), err
}

func digest(parts ...any) (string, error) {
	text, err := json.Marshal(parts)
	if err != nil {
		return "", err
	}
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:16]), nil
}

// shape is a digest of what a guest sees of its machine, and of what carries it: its memory fits
// only the same. It is empty for a machine whose memory is not kept: other machines in its network
// would know the guest of the first.
func (m *Manager) shape(r *Record, accelerator qemu.Accelerator) (string, error) {
	same := *r
	same.Name, same.UUID, same.MAC, same.MachineID, same.SearchDomains = "vm", uuid.Nil.String(), "", "", nil
	same.Spec.VM.Ports = nil
	same.Shares = slices.Clone(r.Shares)
	for i := range same.Shares {
		same.Shares[i].Path = "/"
	}
	accelerator.Reason = ""
	machine, err := machine(&same, Layout{State: "/"}, accelerator, "/run")
	if err != nil || len(machine.NICs) != 1 {
		return "", err
	}
	arguments, err := machine.Args()
	if err != nil {
		return "", err
	}
	binary, err := exec.LookPath(qemu.Binary)
	if err != nil {
		return "", err
	}
	version, err := stateOf(binary)
	if err != nil {
		return "", err
	}
	var processor []string
	if accelerator.Kind == qemu.KVM {
		processor = processorOf("/proc/cpuinfo")
	}
	return digest(arguments, version, processor)
}

// processorOf is what a guest that is not emulated sees of the host's processor.
func processorOf(path string) (lines []string) {
	f, err := os.Open(path)
	if err != nil {
		return nil
	}
	defer f.Close()
	for scanner := bufio.NewScanner(f); scanner.Scan() && scanner.Text() != ""; {
		if name, _, _ := strings.Cut(scanner.Text(), "\t"); slices.Contains([]string{"model name", "stepping", "microcode", "flags"}, name) {
			lines = append(lines, scanner.Text())
		}
	}
	return lines
}

// copied tells whether the guest has a copy of one of its shares, which others would not have.
func copied(shares []ccloudvm.Share) bool {
	return slices.ContainsFunc(shares, func(s ccloudvm.Share) bool { return s.Backend == ccloudvm.BackendSync })
}
