package install

import (
	"cmp"
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/internal/statefile"
	"github.com/ciaocloud/ciao/internal/wait"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// stepLimit bounds one attempt at a step of a rotation.
const stepLimit = time.Minute

// Rotator changes a machine's files as the cluster replaces its CA. The machine's launcher runs it.
// Each step includes the earlier ones and undoes no later one, so it can be repeated after a crash
// or a restore of the store.
type Rotator struct {
	Settings config.Cluster
	// Renew has a controller sign a request for the node's next certificate.
	Renew func(ctx context.Context, present, request []byte) ([]byte, error)
	// RenewCNCIs gives the node's CNCIs certificates of the signing CA.
	RenewCNCIs func(context.Context) error
	// ReplaceTunnelKey replaces the node's WireGuard key, if it has one.
	ReplaceTunnelKey func(context.Context) error
}

// Follow fetches the machine's order, carries it out, and reports the result.
func (r Rotator) Follow(ctx context.Context) error {
	recipient, public, err := certs.NewRecipient()
	if err != nil {
		return err
	}
	code := RotationCode(r.Settings.PKI)
	order, err := reportRotation(ctx, r.Settings, code, api.RotationReport{Recipient: public})
	if err != nil || order.Step == "" {
		return err
	}
	report := api.RotationReport{CA: order.Certificate, Step: order.Step}
	problem := r.Apply(ctx, order, recipient)
	if problem != nil {
		report.Problem = problem.Error()
	}
	_, err = reportRotation(ctx, r.Settings, code, report)
	return cmp.Or(problem, err)
}

// Apply carries an order out.
func (r Rotator) Apply(ctx context.Context, order api.RotationOrder, recipient certs.Recipient) error {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(r.Settings.TimeScale*float64(stepLimit)))
	defer cancel()
	pki := r.Settings.PKI
	next, err := x509.ParseCertificate(order.Certificate)
	if err != nil {
		return err
	}
	unlock, err := lockAuthority(ctx, pki)
	if err != nil {
		return err
	}
	defer unlock()
	if exists(pki.CAKeyFile()) {
		if err := rotateController(pki, order, next, recipient); err != nil {
			return err
		}
	}
	if order.Step.Reached(cluster.RotationRenewing) {
		if err := trust(pki, next, cluster.RotationSigning); err != nil {
			return err
		}
		if err := cmp.Or(r.renewNode(ctx, next, order.Compromised), r.RenewCNCIs(ctx)); err != nil {
			return err
		}
	}
	return trust(pki, next, order.Step)
}

// lockAuthority keeps the launcher and `ciao rotate ca` from changing the CA's files at once.
func lockAuthority(ctx context.Context, pki config.PKI) (unlock func(), err error) {
	return lockFile(ctx, filepath.Join(pki.Directory, "ca.lock"))
}

// trust changes the CA file for a step. The daemons follow that file.
func trust(pki config.PKI, next *x509.Certificate, step cluster.RotationStep) error {
	all, err := certs.LoadTrust(pki.CAFile())
	if err != nil {
		return err
	}
	own, foreign := all.Split(next)
	switch {
	case len(own) == 0:
		return fmt.Errorf("%w: the new CA does not replace the one in %s", cluster.ErrConflict, pki.CAFile())
	case step == cluster.RotationRetiring:
		own = certs.Trust{next}
	case step.Reached(cluster.RotationSigning):
		own = slices.Insert(slices.DeleteFunc(own, next.Equal), 0, next)
	case !own.Has(next):
		own = append(own, next)
	}
	// After a loss of power, the file must not be ahead of the keys and certificates.
	if err := statefile.SyncDirectory(pki.Directory); err != nil {
		return err
	}
	return cmp.Or(append(own, foreign...).Save(pki.CAFile()), statefile.SyncDirectory(pki.Directory))
}

// rotateController saves the new CA's key, and replaces the certificates that a controller's
// machine issues to itself.
func rotateController(pki config.PKI, order api.RotationOrder, next *x509.Certificate, recipient certs.Recipient) error {
	keys, err := certs.LoadKeyring(pki.CAKeyFile())
	if err != nil {
		return err
	}
	if _, has := keys.Find(next); !has && order.Keys == nil {
		return nil // it is a former controller
	} else if !has {
		received, err := recipient.Open(order.Keys)
		if err != nil {
			return err
		}
		keys = keys.With(received)
		// The controller must restart even if the machine trusted the CA before its promotion.
		if err := cmp.Or(keys.Save(pki.CAKeyFile()), os.Chtimes(pki.CAFile(), time.Time{}, time.Now())); err != nil {
			return err
		}
	}
	if err := trust(pki, next, cluster.RotationTrusting); err != nil || !order.Step.Reached(cluster.RotationSigning) {
		return err
	}
	authority, err := keys.Authority(next)
	if err != nil {
		return err
	}
	names := []string{config.ControllerCertificate, config.SchedulerCertificate}
	if order.Step.Reached(cluster.RotationServing) {
		names = append(names, config.APICertificate)
	}
	for _, name := range names {
		err = errors.Join(err, reissue(authority, pki.CertificateFile(name), pki.KeyFile(name), true))
	}
	// With its key and serial number, admin.pem keeps its API keys, and a demotion still revokes
	// its copies.
	return errors.Join(err, reissue(authority, pki.AdminFile(), pki.AdminFile(), order.Compromised))
}

// reissue replaces a certificate that an earlier CA of the cluster has issued.
func reissue(authority *certs.Authority, certificate, key string, newKey bool) error {
	pair, err := certs.Load(certificate, key)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	case pair.Certificate.CheckSignatureFrom(authority.Certificate) == nil, !authority.Keys().Signed(pair.Certificate):
		return nil
	case newKey:
		pair, err = authority.Issue(certs.SubjectOf(pair.Certificate))
	default:
		pair.Certificate, err = authority.Reissue(pair.Certificate)
	}
	if err != nil {
		return err
	}
	if certificate == key {
		return saveUser(certificate, pair)
	}
	return pair.Replace(certificate, key)
}

// renewNode gives the launcher a new key, with a certificate of the new CA.
func (r Rotator) renewNode(ctx context.Context, next *x509.Certificate, compromised bool) error {
	pki := r.Settings.PKI
	present, err := certs.LoadCertificate(pki.CertificateFile(config.LauncherCertificate))
	if err != nil || present.CheckSignatureFrom(next) == nil {
		return err
	}
	pair, err := certs.Obtain(func(request []byte) ([]byte, error) { return r.Renew(ctx, present.Raw, request) })
	if err != nil {
		return err
	}
	if pair.Certificate.CheckSignatureFrom(next) != nil {
		return fmt.Errorf("%w: the leader does not sign with the new CA yet", cluster.ErrUnavailable)
	}
	if compromised {
		if err := r.ReplaceTunnelKey(ctx); err != nil {
			return fmt.Errorf("replace the WireGuard key: %w", err)
		}
	}
	return pair.Replace(pki.CertificateFile(config.LauncherCertificate), pki.KeyFile(config.LauncherCertificate))
}

// RotationCode returns the code with which the machine was last confirmed, or "".
func RotationCode(pki config.PKI) cluster.RotationCode {
	code, _ := os.ReadFile(pki.RotationCodeFile())
	return cluster.RotationCode(code)
}

// ConfirmRotation lets this machine take part in the replacement of a compromised CA.
func ConfirmRotation(ctx context.Context, settings config.Cluster, text string) error {
	file, code := settings.PKI.RotationCodeFile(), cluster.RotationCode(strings.ToUpper(strings.TrimSpace(text)))
	had := RotationCode(settings.PKI)
	// The code is saved first, because the cluster no longer prints one that it has seen.
	if err := statefile.Write(file, []byte(code), true); err != nil {
		return err
	}
	order, err := reportRotation(ctx, settings, code, api.RotationReport{})
	if err == nil && !order.Compromised {
		err = fmt.Errorf("%w: the cluster is not replacing a compromised CA, so there is nothing to confirm", cluster.ErrConflict)
	}
	if err != nil && !unserved(err) {
		return errors.Join(err, statefile.Write(file, []byte(had), true))
	}
	return err
}

func reportRotation(ctx context.Context, settings config.Cluster, code cluster.RotationCode, report api.RotationReport) (order api.RotationOrder, err error) {
	report.Proof = code.Prove(report.Message())
	err = postPatiently(ctx, settings, config.LauncherCertificate, api.NodeRotationPath, report, &order)
	return order, err
}

// postPatiently repeats a request while controllers restart. It reads the machine's certificates
// for each attempt. With the controller's certificate, it calls only this machine's controller.
func postPatiently(ctx context.Context, settings config.Cluster, certificate, path string, request, result any) error {
	body, err := json.Marshal(request)
	if err != nil {
		return err
	}
	for began := time.Now(); ; {
		c, err := connectAs(settings, certificate)
		if err != nil {
			return err
		}
		c.ownOnly = certificate == config.ControllerCertificate
		_, err = c.call(ctx, http.MethodPost, path, body, result)
		c.close()
		if !unserved(err) || time.Since(began) > c.scaled(stallLimit) || wait.Sleep(ctx, taskPause) != nil {
			return err
		}
	}
}
