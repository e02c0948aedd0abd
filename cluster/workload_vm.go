package cluster

import "github.com/ciaocloud/ciao/internal/lazyregexp"

// Firmware starts a virtual machine's boot loader.
type Firmware string

// Firmwares of virtual machines.
const (
	BIOS Firmware = "bios" // the default
	UEFI Firmware = "uefi"
)

// Bounds of virtual machines.
const (
	MaxCloudInit   = 64 << 10 // bytes
	MaxSSHKeys     = 64
	maxSSHKey      = 8 << 10
	minVMMemoryMiB = 64
	// with less, the firmware and a large boot loader overlap in memory
	minUEFIMemoryMiB = 256
	maxVMVCPUs       = 255 * VCPU
)

func (s WorkloadSpec) validateVM(problems *Problems) {
	switch {
	case s.Image == "" && len(s.Volumes) == 0:
		problems.Add("image", "a virtual machine needs the name of an image, such as tiny, or a volume to boot from")
	case s.Image != "" && !validImage(s.Image):
		problems.Add("image", "%q is not the name of an image", s.Image)
	case s.BootsFromVolume() && s.Volumes[0].ReadOnly:
		problems.Add("volumes[0].read_only", "the virtual machine boots from this volume, so it must be writable")
	}
	problems.AddIf(s.Pull != "", "pull", "is for containers; a virtual machine uses an uploaded image")
	for path, there := range map[string]bool{
		"command": len(s.Command) > 0, "entrypoint": len(s.Entrypoint) > 0, "user": s.User != "", "directory": s.Directory != "",
	} {
		problems.AddIf(there, path, "is for containers and processes; for a virtual machine, use runcmd in cloud_init")
	}
	for path, there := range map[string]bool{"privileged": s.Privileged, "new_privileges": s.NewPrivileges} {
		problems.AddIf(there, path, "is for containers; a virtual machine manages its own users and privileges")
	}
	problems.AddIf(len(s.CloudInit) > MaxCloudInit, "cloud_init", "must be at most %d bytes", MaxCloudInit)
	problems.AddSSHKeys("ssh_keys", s.SSHKeys)
	switch r := s.Requirements; {
	case s.Firmware != BIOS && s.Firmware != UEFI:
		problems.Add("firmware", "%q is not a firmware; use bios or uefi", s.Firmware)
	case r.MemoryMiB < minVMMemoryMiB:
		problems.Add("requirements.memory_mib", "must be at least %d for a virtual machine", minVMMemoryMiB)
	case s.Firmware == UEFI && r.MemoryMiB < minUEFIMemoryMiB:
		problems.Add("requirements.memory_mib", "must be at least %d for a virtual machine with UEFI", minUEFIMemoryMiB)
	}
	problems.AddIf(s.Requirements.VCPUs > maxVMVCPUs, "requirements.vcpus", "must be at most %s for a virtual machine", maxVMVCPUs)
}

// BootsFromVolume says whether the instance boots from its first volume instead of a disk of its
// own.
func (s WorkloadSpec) BootsFromVolume() bool { return s.Kind == KindVM && s.Image == "" }

// withoutVM reports fields that only virtual machines have.
func (s WorkloadSpec) withoutVM(problems *Problems) {
	for path, there := range map[string]bool{
		"cloud_init": s.CloudInit != "", "ssh_keys": len(s.SSHKeys) > 0, "firmware": s.Firmware != "",
	} {
		problems.AddIf(there, path, "is for virtual machines")
	}
}

// LoginUser is the user that the SSH keys let in, if the virtual machine's cloud-init names one
// (user: NAME). Empty means the image's own user.
func (s WorkloadSpec) LoginUser() string {
	found := loginUser.FindStringSubmatch(s.CloudInit)
	if found == nil {
		return ""
	}
	return found[1]
}

// loginUser finds the name after "user:", on the same line or as the name in a mapping.
var loginUser = lazyregexp.New(`(?m)^user:[ \t]*(?:\{[^}\n]*?\bname:[ \t]*|\r?\n(?:[ \t]+[^\n]*\n)*?[ \t]+name:[ \t]*)?` +
	`["']?([A-Za-z_][A-Za-z0-9_.-]*)["']?[ \t]*(?:[,}#].*)?\r?$`)

// AddSSHKeys reports keys that are not lines of authorized_keys.
func (p *Problems) AddSSHKeys(path string, keys []string) {
	p.AddIf(len(keys) > MaxSSHKeys, path, "must be at most %d keys", MaxSSHKeys)
	for _, key := range keys {
		p.AddIf(len(key) > maxSSHKey || !sshKey.MatchString(key), path, "%.40q is not a public key; give a line of a file such as ~/.ssh/id_ed25519.pub", key)
	}
}

// sshKey is a line of authorized_keys. Its comment is free text, because people put their names
// there.
var sshKey = lazyregexp.New(`^(ssh-(rsa|ed25519)|ecdsa-sha2-nistp(256|384|521)|sk-(ssh-ed25519|ecdsa-sha2-nistp256)@openssh\.com) [A-Za-z0-9+/]+={0,3}( [^\p{Cc}]*)?$`)
