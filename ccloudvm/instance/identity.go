package instance

import (
	"github.com/ciaocloud/ciao/ccloudvm/guest"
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
		return "", hostError("cannot create the SSH key of your instances", err)
	}
	return user.PublicLine, nil
}

// Identify gives a guest whose disk is a copy an identity of its own, in a seed that has no
// set-up. It returns the new host key.
func (d *Draft) Identify(ws workload.Workspace) (guest.Key, error) {
	r := d.Record
	r.MAC, r.MachineID = hardwareAddress(r.UUID), machineID(r.UUID)
	host, err := d.NewHostKey()
	if err != nil {
		return host, err
	}
	if ws.PublicKey, err = d.m.PublicKey(); err != nil {
		return host, err
	}
	script, err := templates.Read("ccloudvm/identity.sh")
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
	return host, d.WriteSeed([]byte(userData))
}
