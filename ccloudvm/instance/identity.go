package instance

import (
	"bytes"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/guestos"
	"github.com/ciaocloud/ciao/ccloudvm/workload"
	"github.com/ciaocloud/ciao/templates"
)

// NewHostKey generates the guest's SSH host key and writes the files that OpenSSH needs.
func (d *Draft) NewHostKey() (guest.Key, error) {
	host, err := guest.GenerateKey(d.Record.Name)
	if err != nil {
		return host, err
	}
	d.Record.HostKey = host.PublicLine
	if err := d.m.writeAccess(d.Record); err != nil {
		return host, err
	}
	return host, d.Save()
}

// PublicKey returns the key that opens every instance of the user, generating it on first use.
func (m *Manager) PublicKey() (string, error) {
	user, err := guest.EnsureKey(m.Layout.KeyFile(), "ccloudvm")
	if err != nil {
		return "", ccloudvm.HostError("cannot create the SSH key of your instances", err)
	}
	return user.PublicLine, nil
}

// Identify gives a guest whose disk is a copy an identity of its own, in a seed that has no
// set-up. Of the original user data it keeps what cloud-init applies at every boot. It returns the
// new host key.
func (d *Draft) Identify(ws workload.Workspace, original []byte) (guest.Key, error) {
	r := d.Record
	r.MachineID = machineID(r.UUID)
	host, err := d.NewHostKey()
	if err != nil {
		return host, err
	}
	if ws.PublicKey, err = d.m.PublicKey(); err != nil {
		return host, err
	}
	script, err := guestos.IdentityScript()
	if err != nil {
		return host, err
	}
	ws.User, ws.Hostname = r.User, r.Name
	userData, err := templates.Render("ccloudvm/clone.yaml", struct {
		workload.Workspace
		HostKey                      guest.Key
		Channel, MachineID, Identity string
	}{ws, host, workload.ChannelPath, r.MachineID, script})
	if err != nil {
		return host, err
	}
	merged, err := withBootKeys([]byte(userData), original)
	if err != nil {
		return host, err
	}
	return host, d.WriteSeed(merged)
}

// bootKeys are the keys of a cloud-config that name the guest, or that modules read which run at
// every boot.
var bootKeys = []string{
	"hostname", "fqdn", "prefer_fqdn_over_hostname", "preserve_hostname", "create_hostname_file", "manage_etc_hosts",
	"growpart", "resize_rootfs", "disable_ec2_metadata", "final_message", "output", "disable_root", "disable_root_opts",
	"cloud_init_modules", "cloud_config_modules", "cloud_final_modules",
}

// withBootKeys adds the bootKeys and the bootcmd of the original user data to a copy's.
func withBootKeys(userData, original []byte) ([]byte, error) {
	var config, old map[string]any
	if bytes.HasPrefix(original, []byte("## template:")) || yaml.Unmarshal(original, &old) != nil {
		return userData, nil // only cloud-init can read a Jinja template
	}
	if err := yaml.Unmarshal(userData, &config); err != nil {
		return nil, fmt.Errorf("ccloudvm/clone.yaml: %w", err)
	}
	for _, key := range bootKeys {
		if value, found := old[key]; found {
			config[key] = value
		}
	}
	commands, _ := config["bootcmd"].([]any)
	inherited, _ := old["bootcmd"].([]any)
	own := len(commands)
	for _, command := range inherited {
		// The original may be a copy itself.
		repeated := slices.ContainsFunc(commands[:own], func(c any) bool { return reflect.DeepEqual(c, command) })
		if !repeated && !strings.HasPrefix(fmt.Sprint(command), "[cloud-init-per instance identity ") {
			commands = append(commands, command)
		}
	}
	config["bootcmd"] = commands
	text, err := json.MarshalIndent(config, "", "  ")
	return slices.Concat([]byte("#cloud-config\n"), text, []byte("\n")), err
}
