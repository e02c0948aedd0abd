package install

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/node/launcher/mesh"
	"github.com/ciaocloud/ciao/internal/statefile"
	"github.com/ciaocloud/ciao/internal/yamlfile"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// Save writes what a launcher reads: the cluster file, and then the certificates.
//
// A machine that has a cluster file keeps its own settings in it, with their comments. One that has
// none begins with the text first, which has what the cluster does not know, such as the machine's
// link to the underlay.
func (m *Membership) Save(file, first string) error {
	settings, err := m.saveSettings(file, first)
	if err != nil {
		return err
	}
	if m.answer.Encryption.Encrypts() {
		if err := os.MkdirAll(settings.Launcher.Directory, 0o711); err != nil { // QEMU passes through it
			return err
		}
		if err := mesh.Seed(settings.Launcher.MeshFile(), m.answer.Encryption); err != nil {
			return err
		}
	}
	if m.enrollment.former != nil { // the rotation that it has missed may have been after a theft
		if err := os.RemoveAll(settings.Launcher.WireGuardKeyFile()); err != nil {
			return err
		}
	}
	return m.SaveCertificates()
}

// SaveCertificates writes the authority, the list of revoked certificates, and at last the
// launcher's certificate. It is for callers that have written the cluster file themselves.
func (m *Membership) SaveCertificates() error {
	pki := m.enrollment.PKI
	had, _ := certs.LoadTrust(pki.CAFile()) // a new machine has none
	// During a rotation, the machine may be a step ahead of the controller that has answered.
	if own, foreign := had.Split(m.certificate); !m.answer.Rotating || own.IssuerOf(m.certificate) == nil {
		if err := append(m.trusted, foreign...).Save(pki.CAFile()); err != nil {
			return err
		}
	}
	if err := m.saveRevoked(); err != nil {
		return err
	}
	// after a loss of power, too, the certificate must not be without the others
	if err := statefile.SyncDirectory(pki.Directory); err != nil {
		return err
	}
	pair := certs.Pair{Certificate: m.certificate, Key: m.key}
	return errors.Join(pair.Replace(pki.CertificateFile(config.LauncherCertificate), pki.KeyFile(config.LauncherCertificate)), statefile.SyncDirectory(pki.Directory))
}

// saveRevoked writes the list of revoked certificates, unless the machine has a newer one.
func (m *Membership) saveRevoked() error {
	if len(m.answer.Revoked) == 0 {
		return nil
	}
	name := m.enrollment.PKI.Revoked
	if name == "" {
		name = filepath.Join(m.enrollment.PKI.Directory, "revoked.pem")
	}
	list, err := certs.FollowRevocations(name, func() certs.Trust { return m.trusted }, slog.New(slog.DiscardHandler))
	if err != nil {
		return err
	}
	return list.Take(m.answer.Revoked)
}

// saveSettings brings the cluster file up to date.
func (m *Membership) saveSettings(file, first string) (none config.Cluster, err error) {
	present, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		present, err = []byte(first), nil
	}
	if err != nil {
		return none, fmt.Errorf("read the cluster file: %w", err)
	}
	text := string(present)
	own := map[string]any{
		"api_version": config.Version, "launcher": map[string]string{"hostname": m.enrollment.Name}, "pki": map[string]string{"directory": m.enrollment.PKI.Directory},
	}
	if had, err := config.Parse(file, present); err == nil && len(had.Network.Allowed) > 0 {
		own["network"] = map[string]any{"allowed": []string{}} // the cluster omits an empty list
	}
	for _, settings := range []any{own, m.Settings, map[string]any{"network": m.network}} {
		data, err := json.Marshal(settings)
		if err != nil {
			return none, err
		}
		if text, err = yamlfile.Merge(text, data); err != nil {
			return none, fmt.Errorf("%s: %w", file, err)
		}
	}
	return WriteClusterFile(file, text)
}
