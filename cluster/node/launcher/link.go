package launcher

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/ssntp"
)

// Link connects a launcher to the rest of the cluster. It exists before the launcher, because
// drivers may need it to get certificates. Its methods may be called from many goroutines.
type Link struct {
	// Code, if it is set before the first request, authenticates certificate requests.
	Code func() cluster.RotationCode

	client   *ssntp.Client
	launcher atomic.Pointer[Launcher] // set before the client runs
	requests sync.Map                 // of certificates: a chan payload.Certificate by instance, or node
}

// askAgain is how long a certificate request waits for an answer before it is sent again.
const askAgain = 5 * time.Second

// NewLink makes the connection's client, which the launcher runs. It replaces config.Handler.
func NewLink(config ssntp.ClientConfig) (*Link, error) {
	l := &Link{}
	config.Handler = handler{l}
	var err error
	l.client, err = ssntp.NewClient(config)
	return l, cluster.Wrap(err, "make the launcher's link")
}

// roles are those that the node's certificate grants.
func (l *Link) roles() []cluster.NodeRole {
	var roles []cluster.NodeRole
	granted := l.client.Identity().Roles
	if granted&ssntp.RoleAgent != 0 {
		roles = append(roles, cluster.Compute)
	}
	if granted&ssntp.RoleNetAgent != 0 {
		roles = append(roles, cluster.Network)
	}
	return roles
}

func (l *Link) send(ctx context.Context, operand ssntp.Operand, destination ssntp.ID, body any) error {
	data, err := payload.Encode(body)
	if err != nil {
		return err
	}
	return l.client.Send(ctx, ssntp.Frame{Operand: operand, Destination: destination, Payload: data})
}

// Issue gets a certificate request (PKCS #10) for an instance of this node signed by the
// controller, and returns the chain (PEM, leaf first). It repeats the request until there is an
// answer or ctx ends. Each instance can have one request at a time.
func (l *Link) Issue(ctx context.Context, instance string, csr []byte) ([]byte, error) {
	return l.request(ctx, payload.CertificateRequest{Instance: instance, CSR: csr})
}

// Renew gets the next certificate of the node itself, like Issue. present is the one that it has,
// DER.
func (l *Link) Renew(ctx context.Context, present, csr []byte) ([]byte, error) {
	return l.request(ctx, payload.CertificateRequest{Instance: l.client.Identity().ID.String(), CSR: csr, Present: present})
}

func (l *Link) request(ctx context.Context, wanted payload.CertificateRequest) ([]byte, error) {
	if l.Code != nil {
		wanted.Proof = l.Code().Prove(wanted.CSR)
	}
	answer := make(chan payload.Certificate, 1)
	if _, asked := l.requests.LoadOrStore(wanted.Instance, answer); asked {
		return nil, fmt.Errorf("%w: a request for a certificate for %s is already in progress; try again later", cluster.ErrUnavailable, wanted.Instance)
	}
	defer l.requests.Delete(wanted.Instance)
	for {
		if err := l.send(ctx, ssntp.CertificateRequest, ssntp.ID{}, wanted); err != nil {
			return nil, fmt.Errorf("%w: ask for a certificate for %s: %w", cluster.ErrUnavailable, wanted.Instance, err)
		}
		select {
		case certificate := <-answer:
			if certificate.Refused != "" {
				return nil, fmt.Errorf("%w: the controller refused a certificate for %s: %s", cluster.ErrPermission, wanted.Instance, certificate.Refused)
			}
			return certificate.Chain, nil
		case <-time.After(askAgain):
		case <-ctx.Done():
			return nil, fmt.Errorf("%w: no controller answered the certificate request for %s: %w", cluster.ErrUnavailable, wanted.Instance, context.Cause(ctx))
		}
	}
}

// answered hands a certificate to the caller of Issue. If nobody waits for it, it is dropped.
func (l *Link) answered(certificate payload.Certificate) {
	if answer, asked := l.requests.Load(certificate.Instance); asked {
		select {
		case answer.(chan payload.Certificate) <- certificate:
		default:
		}
	}
}

// handler receives the client's calls.
type handler struct{ link *Link }

func (h handler) Connected(_ context.Context, _ ssntp.Identity, resumed bool) {
	l := h.link.launcher.Load()
	l.outbox.connected(resumed)
	l.tellMesh(true)
}

func (h handler) Disconnected(_ context.Context, reason error) {
	h.link.launcher.Load().disconnected(reason)
}

func (h handler) Receive(_ context.Context, f ssntp.Frame) { h.link.launcher.Load().receive(f) }
