package usecase

import (
	"errors"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/ssntp"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// rotate restarts the controller with a new CA. It still trusts the old one.
func (w *world) rotate(compromised bool) {
	next, err := w.authority.Successor(compromised)
	require.NoError(w.t, err)
	w.authority = next
	w.restart()
}

// firstNodesCertificate issues a certificate for the connected node.
func (w *world) firstNodesCertificate() *certs.Pair {
	id, err := ssntp.ParseID(w.fake.order[0])
	require.NoError(w.t, err)
	pair, err := w.authority.Issue(certs.Node(id, ssntp.RoleAgent))
	require.NoError(w.t, err)
	return pair
}

func TestCompromisedCredentialsGetNothingFromTheNewCA(t *testing.T) {
	inWorld(t, func(w *world) {
		node, forged, token, csr := w.fake.order[0], w.firstNodesCertificate().Certificate, w.secret(0), newCSR(t)
		operator, err := w.authority.Issue(certs.User("thief", state.OperatorOrganization))
		require.NoError(t, err)
		w.rotate(true)
		_, joining := w.ask(JoinRequest{Secret: token, Name: "thief", CSR: csr})
		_, issuing := w.c.IssueUser(w.ctx, UserRequest{Name: "thief", Operator: true, CSR: csr})
		_, renewing := w.c.RenewUser(w.ctx, operator.Certificate)
		for what, err := range map[string]error{"joining": joining, "issuing": issuing, "renewing": renewing} {
			if !errors.Is(err, cluster.ErrConflict) {
				t.Errorf("%s: %v", what, err)
			}
		}

		code, err := cluster.NewRotationCode(w.authority.DeriveKey, node)
		require.NoError(t, err)
		var answers []payload.Certificate
		w.fake.with(func() {
			w.fake.drop = func(_ int, f ssntp.Frame, _ bool) bool {
				if f.Operand == ssntp.Certificate {
					answers = append(answers, decoded[payload.Certificate](f))
				}
				return false
			}
			for _, proof := range [][]byte{code.Prove(newCSR(t)), code.Prove(csr)} {
				w.fake.tell(node, ssntp.CertificateRequest, payload.CertificateRequest{Instance: node, CSR: csr, Present: forged.Raw, Proof: proof})
			}
		})
		w.until("both answers", func() (both bool) { w.fake.with(func() { both = len(answers) == 2 }); return both })
		if answers[0].Chain != nil || answers[1].Chain == nil {
			t.Errorf("without and with the node's code, the refusals are %q and %q", answers[0].Refused, answers[1].Refused)
		}
	})
}

func TestLoginIsOutdatedUntilItsRenewalIsUsed(t *testing.T) {
	inWorld(t, func(w *world) {
		old, err := w.c.IssueUser(w.ctx, UserRequest{Name: "ann", Operator: true, CSR: newCSR(t)})
		require.NoError(t, err)
		w.rotate(false)
		expect := func(when string, want int) {
			if got := w.c.OutdatedLogins(w.c.View()); len(got) != want {
				t.Errorf("%s, the outdated logins are %q", when, got)
			}
		}
		expect("at first", 1)
		renewed, err := w.c.RenewUser(w.ctx, old)
		require.NoError(t, err)
		expect("after the renewal", 1)
		w.c.NoteCertificate(w.ctx, renewed)
		expect("after its use", 0)
		w.c.NoteCertificate(w.ctx, old)
		expect("after the use of an old copy", 1)
	})
}

func TestFormerCertificateKeepsOnlyAMissingNodesID(t *testing.T) {
	inWorld(t, func(w *world) {
		away, connected := w.joins(JoinRequest{Secret: w.secret(0), Name: "away", CSR: newCSR(t)}), w.firstNodesCertificate().Certificate
		former, err := certs.ParseCertificate(away.Certificate)
		require.NoError(t, err)
		w.rotate(true)
		w.authority, err = w.authority.Keys().Authority(w.authority.Certificate)
		require.NoError(t, err)
		w.restart()
		w.until("the node is ready", func() bool { n, _ := w.c.Node(w.ctx, w.fake.order[0]); return n.State == cluster.NodeReady })
		if _, err := w.ask(JoinRequest{Secret: "wrong", Former: former, Name: "away", CSR: newCSR(t)}); !errors.Is(err, ErrBadToken) {
			t.Errorf("without a token: %v", err)
		}
		if back := w.joins(JoinRequest{Secret: w.secret(0), Former: former, Name: "away", CSR: newCSR(t)}); back.Node != away.Node {
			t.Error("the missing node has lost its id")
		}
		later, err := w.authority.Successor(false) // which a restore has lost
		require.NoError(t, err)
		ahead, err := later.Issue(certs.Node(certs.Inspect(former).Identity.ID, ssntp.RoleAgent, "api.test"))
		require.NoError(t, err)
		request := JoinRequest{Secret: w.secret(0), Former: ahead.Certificate, Name: "away", CSR: newCSR(t)}
		if _, err := w.ask(request); !errors.Is(err, cluster.ErrExists) {
			t.Errorf("an unknown CA, without a restore: %v", err)
		}
		require.NoError(t, w.c.update(w.ctx, func(tx store.Tx) error { return state.Restorations.Put(tx, state.Restoration{Key: "last"}) }))
		back := w.joins(request)
		if issued, err := certs.ParseCertificate(back.Certificate); err != nil || back.Node != away.Node || len(issued.DNSNames) > 0 {
			t.Errorf("a node of a later CA loses its id, or chooses server names (%v)", err)
		}
		if other := w.joins(JoinRequest{Secret: w.secret(0), Former: connected, Name: "other", CSR: newCSR(t)}); other.Node == w.fake.order[0] {
			t.Error("a former certificate takes over a connected node")
		}
	})
}
