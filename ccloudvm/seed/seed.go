// Package seed makes cloud-init NoCloud seeds: small ISO 9660 images labelled "cidata" that tell a
// cloud image on its first boot who it is and what to install.
//
// A [Seed] is written whole or not at all ([Write]), readable by its owner only, because user data
// carries keys. [Validate] refuses broken cloud-config before a machine is booted with it, with
// line and column: inside the guest it would only be a machine that never gets ready.
//
// See https://cloudinit.readthedocs.io/en/latest/reference/datasources/nocloud.html.
package seed

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/kdomanski/iso9660"
	"go.yaml.in/yaml/v4"

	"github.com/ciaocloud/ciao/internal/statefile"
	"github.com/ciaocloud/ciao/templates"
)

// Label is the volume label by which cloud-init finds a NoCloud seed.
const Label = "cidata"

// maxUserData bounds user data; the largest that clouds accept is 16 KiB, a mebibyte leaves room
// for embedded files.
const maxUserData = 1 << 20

// Seed is what a machine is told.
type Seed struct {
	// InstanceID names the machine. cloud-init runs its once-per-instance modules again when it
	// changes.
	InstanceID string
	Hostname   string

	// PublicKeys are lines of authorized_keys (sshd(8)) with which the image's own user can log in.
	PublicKeys []string

	// UserData is cloud-config (starting with "#cloud-config"), or any other form that cloud-init
	// knows. Without any, the machine gets the template seed/user-data.yaml.
	UserData []byte

	// VendorData is what the cloud adds to UserData, in any of the same forms. It is optional.
	VendorData []byte

	// Accepted says that UserData was validated when it was stored, perhaps by an earlier release
	// with other rules. [Write] does not validate it again.
	Accepted bool

	// Interface asks for an address by DHCP, as the template seed/network-config.yaml says. Without
	// one, cloud-init asks on the first network device.
	Interface Interface

	// NetworkConfig is a version 2 network configuration in the place of that template.
	NetworkConfig []byte
}

// Interface is a network device of the machine.
type Interface struct {
	Name string // in the guest
	MAC  string
}

// DHCP is a network configuration that asks for an address on the device with the given MAC
// address, called name in the guest.
//
// Deprecated: set the Interface of the [Seed], for which users can replace the template.
func DHCP(name, mac string) []byte {
	// strings always encode
	text, _ := yaml.Dump(map[string]any{"version": 2, "ethernets": map[string]any{
		name: map[string]any{"match": map[string]any{"macaddress": mac}, "set-name": name, "dhcp4": true},
	}})
	return text
}

// Write makes the ISO at path, mode 0600, replacing what is there only when the new one is
// complete. It stages the files in a private directory below $TMPDIR.
func Write(path string, s Seed) error {
	files, err := s.files()
	if err != nil {
		return err
	}
	var image bytes.Buffer
	if err := encode(&image, files); err != nil {
		return fmt.Errorf("write the seed %s: %w", path, err)
	}
	if err := statefile.Write(path, image.Bytes(), false); err != nil {
		return fmt.Errorf("seed: %w", err)
	}
	return nil
}

// files are those of the ISO, by their names.
func (s Seed) files() (map[string]string, error) {
	files := map[string]string{"meta-data": "", "user-data": string(s.UserData)}
	if s.NetworkConfig != nil || s.Interface != (Interface{}) {
		files["network-config"] = string(s.NetworkConfig)
	}
	for name, text := range files {
		if text != "" {
			continue
		}
		var err error
		if files[name], err = templates.Render("seed/"+name+".yaml", s); err != nil {
			return nil, err
		}
	}
	if len(s.VendorData) > 0 {
		files["vendor-data"] = string(s.VendorData)
	}
	s.UserData = []byte(files["user-data"])
	return files, s.check()
}

func (s Seed) check() error {
	switch {
	case s.InstanceID == "":
		return errors.New("the seed has no instance id")
	case len(s.UserData) > maxUserData:
		return fmt.Errorf("user data has %d bytes, at most %d are allowed", len(s.UserData), maxUserData)
	case IsCloudConfig(s.UserData) && !s.Accepted:
		return Validate(s.UserData)
	}
	return nil
}

func encode(w io.Writer, files map[string]string) (err error) {
	iso, err := iso9660.NewWriter() // stages in a directory of mode 0700
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, iso.Cleanup()) }()
	for name, text := range files {
		if err := iso.AddFile(strings.NewReader(text), name); err != nil {
			return err
		}
	}
	return iso.WriteTo(w, Label)
}
