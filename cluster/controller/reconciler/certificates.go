package reconciler

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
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
		answer.Chain, err = r.signer(body).Sign(body.CSR, subject)
	}
	if err != nil {
		r.log.Warn("a certificate was refused", slog.String("node", node), slog.String("instance", state.Clip(body.Instance)), slog.Any("reason", err))
		answer.Refused = state.Clip(err.Error())
	}
	r.order(ssntp.Certificate, node, answer)
}

// signer returns the CA for a request. A node that keeps its key also keeps its CA, so that a
// rotation replaces every key.
func (r *Reconciler) signer(body payload.CertificateRequest) *certs.Authority {
	present, noCertificate := certs.ParseCertificate(body.Present)
	request, noRequest := certs.ParseRequest(body.CSR)
	if noCertificate == nil && noRequest == nil && bytes.Equal(present.RawSubjectPublicKeyInfo, request.RawSubjectPublicKeyInfo) {
		for _, ca := range r.authority.Active() {
			if present.CheckSignatureFrom(ca.Certificate) == nil {
				return ca
			}
		}
	}
	return r.authority
}

// entitled is what the certificate that a node asks for may say.
func (r *Reconciler) entitled(node string, body payload.CertificateRequest) (subject certs.Subject, err error) {
	if r.authority == nil {
		return subject, errors.New("this controller cannot sign certificates")
	}
	if signer := r.signer(body); state.NeedsConfirmation(r.store.Latest(), signer) {
		if code, err := cluster.NewRotationCode(signer.DeriveKey, node); err != nil || !code.Proves(body.CSR, body.Proof) {
			return subject, state.ErrRecovering
		}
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

// tellRotation asks the nodes whose turn it is to take the next step in replacing the CA.
func (r *Reconciler) tellRotation() {
	view := r.store.Latest()
	if !r.linked || state.Rotations.Len(view) == 0 {
		return
	}
	row := state.RotationOf(view)
	for id, n := range r.nodes {
		if n.heard && row.Due(view, id) {
			r.order(ssntp.Configure, id, payload.Configure{Rotate: true})
		}
	}
}
