package usecase

import (
	"crypto"
	"crypto/x509"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/ssntp"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// newcomer is a machine with a key.
type newcomer struct {
	key crypto.Signer
	csr []byte
}

func newNewcomer(t *testing.T) newcomer {
	t.Helper()
	key, err := certs.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	csr, err := certs.NewRequest(key)
	if err != nil {
		t.Fatal(err)
	}
	return newcomer{key, csr}
}

func newCSR(t *testing.T) []byte { return newNewcomer(t).csr }

func (w *world) secret(validFor time.Duration) string {
	w.t.Helper()
	_, token, err := w.c.CreateToken(w.ctx, validFor)
	if err != nil {
		w.t.Fatal(err)
	}
	return token.Secret
}

func (w *world) ask(request JoinRequest) (Joined, error) {
	if request.Clock.IsZero() {
		request.Clock = time.Now()
	}
	return w.c.Join(w.ctx, request)
}

// joins wants a machine to be let in.
func (w *world) joins(request JoinRequest) Joined {
	w.t.Helper()
	joined, err := w.ask(request)
	if err != nil {
		w.t.Fatal(err)
	}
	return joined
}

// refuses wants a machine to be refused, in words that say why.
func (w *world) refuses(request JoinRequest, class error, says string) {
	w.t.Helper()
	if _, err := w.ask(request); !errors.Is(err, class) || !strings.Contains(err.Error(), says) {
		w.t.Errorf("refused with %v, want %v that says %q", err, class, says)
	}
}

func TestMachinesJoin(t *testing.T) {
	inWorld(t, func(w *world) {
		secret, one, two := w.secret(0), newNewcomer(t), newNewcomer(t)
		first := w.joins(JoinRequest{Secret: secret, Name: "web", CSR: one.csr})
		certificate, err := certs.ParseCertificate(first.Certificate)
		if err != nil {
			t.Fatal(err)
		}
		identity, err := ssntp.IdentityOf(certificate)
		if err != nil || identity.ID.String() != first.Node || identity.Roles != ssntp.RoleAgent|ssntp.RoleNetAgent || w.authority.Check(certificate) != nil || first.Again {
			t.Errorf("joined as %+v with a certificate for %v, %v", first, identity, err)
		}
		if n, err := w.c.Node(w.ctx, "web"); err != nil || n.ID != first.Node || n.State != cluster.NodeMissing {
			t.Errorf("the node is %+v, %v", n, err)
		}
		again := w.joins(JoinRequest{Secret: secret, Name: "web", CSR: one.csr})
		if again.Node != first.Node || !again.Again {
			t.Errorf("the same key joined again as %+v", again)
		}
		if other := w.joins(JoinRequest{Secret: secret, Name: "web.example.org", CSR: two.csr}); other.Node == first.Node {
			t.Error("two keys are one node")
		}
		if err := w.c.DeleteNode(w.ctx, "web"); err != nil {
			t.Fatal(err)
		}
		if later := w.joins(JoinRequest{Secret: secret, Name: "web", CSR: one.csr}); later.Node != first.Node || later.Again {
			t.Errorf("after the cluster had forgotten it, it joined as %+v", later)
		}
	})
}

func TestNamesOfNodesAreTheirOwn(t *testing.T) {
	inWorld(t, func(w *world) {
		second := w.fake.addNode(2)
		w.until("both nodes are ready", func() bool {
			nodes, err := w.c.Nodes(w.ctx)
			return err == nil && len(nodes) == 2 && !slices.ContainsFunc(nodes, func(n cluster.Node) bool { return n.State != cluster.NodeReady })
		})
		request := JoinRequest{Secret: w.secret(0), Name: "NODE-02.", CSR: newCSR(t)}
		w.refuses(request, cluster.ErrExists, "is connected: give this machine another name with --name")
		request.Replace = true
		w.refuses(request, cluster.ErrExists, "is connected")

		w.fake.disconnect(second)
		w.until("it is missing", func() bool { n, err := w.c.Node(w.ctx, second); return err == nil && n.State == cluster.NodeMissing })
		request.Replace = false
		w.refuses(request, cluster.ErrExists, "without restoring it; before that, if it will not return, power it off and run `ciao evacuate --lost --restore node-02")
		request.Replace = true
		joined := w.joins(request)
		if n, err := w.c.Node(w.ctx, "node-02"); err != nil || n.ID != joined.Node {
			t.Errorf("the name is that of %+v, %v", n, err)
		}
		if _, err := w.c.Node(w.ctx, second); !errors.Is(err, cluster.ErrNotFound) {
			t.Errorf("the lost node is still there: %v", err)
		}
	})
}

func TestJoinsThatAreRefused(t *testing.T) {
	inWorld(t, func(w *world) {
		machine := newNewcomer(t)
		good := JoinRequest{Secret: w.secret(2 * time.Hour), Name: "web", CSR: machine.csr}
		for says, change := range map[string]func(*JoinRequest){
			"the token is wrong":                       func(r *JoinRequest) { r.Secret = strings.ToLower(r.Secret) },
			"26 hours behind the cluster's":            func(r *JoinRequest) { r.Clock = time.Now().Add(-26 * time.Hour) },
			"25 hours ahead of the cluster's":          func(r *JoinRequest) { r.Clock = time.Now().Add(25*time.Hour + time.Minute) },
			`"a b" is not a host name`:                 func(r *JoinRequest) { r.Name = "a b" },
			"read the signing request":                 func(r *JoinRequest) { r.CSR = []byte("none") },
			"signing request is not signed by its own": func(r *JoinRequest) { r.CSR = forged(t, machine.csr) },
		} {
			bad := good
			change(&bad)
			if joined, err := w.ask(bad); err == nil || !strings.Contains(err.Error(), says) {
				t.Errorf("%+v, %v; want an error that says %q", joined, err, says)
			}
		}
		if n, err := w.c.Node(w.ctx, "web"); !errors.Is(err, cluster.ErrNotFound) {
			t.Errorf("what was refused left %+v, %v", n, err)
		}
		off := good
		off.Clock = time.Now().Add(-23 * time.Hour)
		joined := w.joins(off)

		time.Sleep(2 * time.Hour)
		w.refuses(good, cluster.ErrPermission, "the token expired at ")
		// a node needs no token any more
		certificate, err := certs.ParseCertificate(joined.Certificate)
		if err != nil {
			t.Fatal(err)
		}
		good.Member = certificate
		if again := w.joins(good); again.Node != joined.Node || !again.Again {
			t.Errorf("a node that proved what it is joined as %+v", again)
		}
		good.CSR = newCSR(t) // but for itself alone
		w.refuses(good, cluster.ErrPermission, "the token expired at ")
	})
}

// forged is a request whose signature is of another key.
func forged(t *testing.T, csr []byte) []byte {
	t.Helper()
	request, err := certs.ParseRequest(csr)
	if err != nil {
		t.Fatal(err)
	}
	bad := slices.Clone(request.Raw)
	bad[len(bad)-1] ^= 1
	return bad
}

func TestTokensAreForgotten(t *testing.T) {
	require.Slow(t)
	inWorld(t, func(w *world) {
		old, _, err := w.c.CreateToken(w.ctx, time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		deleted := w.secret(0)
		if err := w.c.DeleteToken(w.ctx, cluster.JoinToken{Secret: deleted}.ID()); err != nil {
			t.Fatal(err)
		}
		w.refuses(JoinRequest{Secret: deleted, Name: "web", CSR: newCSR(t)}, ErrBadToken, "or was deleted")
		ids := func() (all []string) {
			tokens, _, err := w.c.Tokens(w.ctx, Page{})
			if err != nil {
				t.Fatal(err)
			}
			for _, token := range tokens {
				all = append(all, token.ID)
			}
			return all
		}
		time.Sleep(tokenMemory)
		w.secret(0)
		if !slices.Contains(ids(), old.ID) {
			t.Error("a token was forgotten too early to say that it has expired")
		}
		time.Sleep(2 * time.Hour)
		w.secret(0)
		if all := ids(); slices.Contains(all, old.ID) || len(all) != 2 {
			t.Errorf("there are %v", all)
		}
		for _, life := range []time.Duration{-time.Hour, time.Second, 9000 * time.Hour} {
			if _, _, err := w.c.CreateToken(w.ctx, life); !errors.Is(err, cluster.ErrInvalid) {
				t.Errorf("a token for %v: %v", life, err)
			}
		}
	})
}

// TestNodesRenewTheirCertificates: a node gets what its present certificate says, and nothing else.
func TestNodesRenewTheirCertificates(t *testing.T) {
	inWorld(t, func(w *world) {
		node := w.fake.order[0]
		id, err := ssntp.ParseID(node)
		if err != nil {
			t.Fatal(err)
		}
		stranger, err := certs.NewAuthority("test", 0)
		if err != nil {
			t.Fatal(err)
		}
		issue := func(authority *certs.Authority, subject certs.Subject) []byte {
			pair, err := authority.Issue(subject)
			if err != nil {
				t.Fatal(err)
			}
			return pair.Certificate.Raw
		}
		short := certs.Node(id, ssntp.RoleAgent|ssntp.RoleNetAgent)
		short.Lifetime = time.Hour
		expired := issue(w.authority, short)
		time.Sleep(2 * time.Hour)
		var answers []payload.Certificate
		w.fake.with(func() {
			w.fake.drop = func(_ int, f ssntp.Frame, _ bool) bool {
				if f.Operand == ssntp.Certificate {
					answers = append(answers, decoded[payload.Certificate](f))
				}
				return false
			}
		})
		for _, test := range []struct {
			name    string
			present []byte
			refused string
		}{
			{"its own", issue(w.authority, certs.Node(id, ssntp.RoleAgent)), ""},
			{"none", nil, "read a certificate"},
			{"another node's", issue(w.authority, certs.Node(ssntp.NewID(), ssntp.RoleAgent)), "another node"},
			{"another authority's", issue(stranger, certs.Node(id, ssntp.RoleAgent)), "is not valid"},
			{"an expired one", expired, "is not valid"},
		} {
			w.fake.with(func() {
				answers = nil
				w.fake.tell(node, ssntp.CertificateRequest, payload.CertificateRequest{Instance: node, CSR: newCSR(t), Present: test.present})
			})
			var answer payload.Certificate
			w.until("an answer", func() (came bool) {
				w.fake.with(func() {
					if came = len(answers) > 0; came {
						answer = answers[0]
					}
				})
				return came
			})
			if test.refused != "" {
				if !strings.Contains(answer.Refused, test.refused) || answer.Chain != nil {
					t.Errorf("with %s it is answered with %+v", test.name, answer)
				}
				continue
			}
			var next *x509.Certificate
			if next, err = certs.ParseCertificate(answer.Chain); err != nil {
				t.Fatalf("%v: %s", err, answer.Refused)
			}
			if identity, err := ssntp.IdentityOf(next); err != nil || identity != (ssntp.Identity{ID: id, Roles: ssntp.RoleAgent}) {
				t.Errorf("the next certificate is for %v, %v", identity, err)
			}
		}
	})
}
