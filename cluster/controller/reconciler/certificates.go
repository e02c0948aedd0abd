package reconciler

import (
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/payload"
	"github.com/ciaocloud/ciao/ssntp"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// cnciLifetime is how long a CNCI's certificate is valid; its launcher renews it.
const cnciLifetime = 30 * 24 * time.Hour

// certificateRequest signs for the node that asks, and for the CNCIs that are placed on it.
func (r *Reconciler) certificateRequest(node string, body payload.CertificateRequest) {
	answer := payload.Certificate{Instance: body.Instance}
	subject, err := r.entitled(node, body)
	if err == nil {
		answer.Chain, err = r.authority.Sign(body.CSR, subject)
	}
	if err != nil {
		r.log.Warn("a certificate was refused", slog.String("node", node), slog.String("instance", state.Clip(body.Instance)), slog.Any("reason", err))
		answer.Refused = state.Clip(err.Error())
	}
	r.order(ssntp.Certificate, node, answer)
}

// entitled is what the certificate that a node asks for may say.
func (r *Reconciler) entitled(node string, body payload.CertificateRequest) (subject certs.Subject, err error) {
	if r.authority == nil {
		return subject, errors.New("this controller cannot sign certificates")
	}
	if body.Instance == node {
		return r.successor(node, body.Present)
	}
	i, err := state.Instances.Get(r.store.Latest(), body.Instance)
	if err != nil || !i.IsCNCI() || i.Node != node || i.Desired != cluster.WantActive {
		return subject, errors.New("no CNCI of this id is placed on this node")
	}
	id, err := ssntp.ParseID(i.ID)
	subject = certs.Node(id, ssntp.RoleCNCIAgent)
	subject.Lifetime = cnciLifetime
	return subject, err
}

// successor is what the next certificate of a node says: the same as the present one, which must be
// good. So a node keeps the roles that it was given.
func (r *Reconciler) successor(node string, present []byte) (subject certs.Subject, err error) {
	certificate, err := certs.ParseCertificate(present)
	if err != nil {
		return subject, err
	}
	if err := r.authority.Check(certificate); err != nil {
		return subject, fmt.Errorf("the current certificate is not valid: %w", err)
	}
	if r.revocations != nil {
		if err := r.revocations.Check(certificate); err != nil {
			return subject, err
		}
	}
	subject = certs.SubjectOf(certificate)
	if subject.Identity.ID.String() != node {
		return subject, errors.New("the current certificate belongs to another node")
	}
	return subject, nil
}
