package carotation_test

import (
	"bytes"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/controller/apps/secret"
	"github.com/ciaocloud/ciao/cluster/controller/auth/carotation"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/controller/store/memstore"
	"github.com/ciaocloud/ciao/cluster/install"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/ssntp"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// machine has real files. Its controller, if it has one, sees them only when it restarts.
type machine struct {
	id         string
	pki        config.PKI
	names      []string // of its certificates
	code       cluster.RotationCode
	controller *carotation.Manager
}

// world is three controllers and a plain node. The first has made the new CA.
type world struct {
	*testing.T
	db        *store.DB
	machines  []*machine
	old, next *certs.Authority
	logins    []string
}

const controllers = 3

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func inWorld(t *testing.T, compromised bool, test func(*world)) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{T: t, db: must(memstore.Open(t.Context(), state.Schema(), nil)), old: must(certs.NewAuthority("test", 0))}
		defer w.db.Close()
		w.next = must(w.old.Successor(compromised))
		for i := range controllers + 1 {
			w.addMachine(i < controllers)
		}
		first := w.machines[0]
		require.NoError(t, errors.Join(w.next.Keys().Save(first.pki.CAKeyFile()), certs.Trust{w.old.Certificate, w.next.Certificate}.Save(first.pki.CAFile())))
		w.restart(first)
		w.confirm(first)
		test(w)
	})
}

func (w *world) addMachine(controller bool) {
	id := ssntp.ID{byte(9 - len(w.machines))}
	m := &machine{id: id.String(), pki: config.PKI{Directory: filepath.Join(w.TempDir(), "pki")}, names: []string{config.LauncherCertificate}}
	require.NoError(w, errors.Join(os.Mkdir(m.pki.Directory, 0o755), w.old.Trusted().Save(m.pki.CAFile())))
	w.update(func(tx store.Tx) error {
		return state.Nodes.Put(tx, cluster.Node{ID: m.id, State: cluster.NodeReady, Features: cluster.Features()})
	})
	if controller {
		m.names = append(m.names, config.ControllerCertificate, config.SchedulerCertificate, config.APICertificate)
		require.NoError(w, w.old.Keys().Save(m.pki.CAKeyFile()))
		w.update(func(tx store.Tx) error {
			return state.Controllers.Put(tx, cluster.Controller{Node: m.id, Role: cluster.ControllerVoter})
		})
		w.restart(m)
	}
	for _, name := range m.names {
		require.NoError(w, must(w.old.Issue(certs.Node(id, ssntp.RoleAgent))).Save(m.pki.CertificateFile(name), m.pki.KeyFile(name)))
	}
	w.machines = append(w.machines, m)
}

func (w *world) update(change func(store.Tx) error) { must(w.db.Update(w.Context(), change)) }

func (w *world) confirm(m *machine) { m.code = must(cluster.NewRotationCode(w.next.DeriveKey, m.id)) }

func (w *world) restart(m *machine) {
	ca := must(certs.LoadAuthority(m.pki.CAFile(), m.pki.CAKeyFile()))
	m.controller = &carotation.Manager{Store: w.db, Authority: ca, Vault: must(secret.New(w.db, ca)), Self: m.id, Logins: func(store.Reader) []string { return w.logins }}
	ctx, cancel := context.WithTimeout(w.Context(), time.Second)
	defer cancel()
	require.NoError(w, m.controller.Run(ctx, slog.New(slog.DiscardHandler)))
}

func (w *world) request() api.RotateCA {
	return api.RotateCA{Certificate: w.next.Certificate.Raw, Code: must(cluster.NewRotationCode(w.next.DeriveKey, ""))}
}

// follow takes a machine's next step through a controller. The report may be lost.
func (w *world) follow(m *machine, through *carotation.Manager, reports bool) {
	exchange := func(report api.RotationReport) api.RotationOrder {
		report.Proof = m.code.Prove(report.Message())
		order, _ := through.Exchange(w.Context(), m.id, report)
		return order
	}
	recipient, public, err := certs.NewRecipient()
	require.NoError(w, err)
	order := exchange(api.RotationReport{Recipient: public})
	if order.Keys != nil && m.controller == nil {
		w.Fatal("a plain node gets the CA's key")
	}
	if order.Step == "" {
		return
	}
	nothing := func(context.Context) error { return nil }
	rotator := install.Rotator{Settings: config.Cluster{PKI: m.pki, TimeScale: 1}, RenewCNCIs: nothing, ReplaceTunnelKey: nothing}
	rotator.Renew = func(_ context.Context, present, request []byte) ([]byte, error) {
		return through.Authority.Sign(request, certs.SubjectOf(must(certs.ParseCertificate(present))))
	}
	require.NoError(w, rotator.Apply(w.Context(), order, recipient))
	if reports {
		exchange(api.RotationReport{CA: order.Certificate, Step: order.Step})
	}
}

// settle lets all machines and the command work until nothing changes any more.
func (w *world) settle(request api.RotateCA, machines []*machine) (status api.Rotation) {
	for range 25 {
		if status = must(w.machines[0].controller.Advance(w.Context(), request)); status.Done {
			break
		}
		for _, m := range slices.Backward(machines) {
			if w.follow(m, w.machines[0].controller, true); m.controller != nil {
				w.restart(m)
			}
		}
	}
	return status
}

// inUse returns the certificates that daemons present, and what each daemon trusts.
func (w *world) inUse() (presented []*x509.Certificate, trusted []certs.Trust) {
	for _, m := range w.machines {
		trusted = append(trusted, must(certs.LoadTrust(m.pki.CAFile())))
		for _, name := range m.names {
			presented = append(presented, must(certs.Load(m.pki.CertificateFile(name), m.pki.KeyFile(name))).Certificate)
		}
		if m.controller != nil { // its member of the store derives its certificate from that CA
			presented, trusted = append(presented, m.controller.Authority.Certificate), append(trusted, m.controller.Authority.Trusted())
		}
	}
	return presented, trusted
}

func (w *world) checkInvariants() {
	presented, trusted := w.inUse()
	for _, c := range presented {
		for _, trust := range trusted {
			if !slices.ContainsFunc(trust, func(ca *x509.Certificate) bool { return certs.AuthorityID(ca) == certs.AuthorityID(c) }) {
				w.Fatalf("at the step %q, a daemon refuses %s", state.RotationOf(w.db.Latest()).Step, c.Subject)
			}
		}
	}
	restarting := 0
	for _, m := range w.machines {
		files := must(certs.LoadTrust(m.pki.CAFile()))
		if m.controller != nil && files.IDs() != m.controller.Authority.Trusted().IDs() {
			restarting++
		}
		if w.next.TrustsCompromised() && m.code == "" && files.Has(w.next.Certificate) {
			w.Fatal("an unconfirmed machine takes part")
		}
	}
	if restarting > 1 {
		w.Fatalf("%d controllers restart at once", restarting)
	}
}

func TestDaemonsAcceptEachOtherInAnyOrderOfEvents(t *testing.T) {
	for seed := range uint64(6) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			inWorld(t, seed%2 == 1, func(w *world) {
				random := rand.New(rand.NewPCG(seed, 0))
				before, _ := w.inUse()
				restore := random.IntN(300)
				for i, done := 0, false; !done; i++ {
					m, through := w.machines[random.IntN(len(w.machines))], w.machines[random.IntN(controllers)]
					switch what := random.IntN(20); {
					case i > 5000:
						w.Fatalf("the rotation is stuck at %+v", must(through.controller.Advance(w.Context(), api.RotateCA{})))
					case i == restore && state.RotationOf(w.db.Latest()).Step != cluster.RotationRetiring:
						sweep := &state.Sweep{Store: w.db, Until: time.Now()}
						state.SweepDelete(w.Context(), sweep, state.Rotations)
						state.SweepDelete(w.Context(), sweep, state.RotationNodes)
					case what == 0:
						w.confirm(m)
					case what < 4:
						status, _ := through.controller.Advance(w.Context(), w.request())
						done = status.Done
					case what < 10:
						w.restart(through)
					default:
						w.follow(m, through.controller, what > 11)
						w.checkInvariants()
					}
				}
				after, trusted := w.inUse()
				for i := range after {
					if bytes.Equal(before[i].RawSubjectPublicKeyInfo, after[i].RawSubjectPublicKeyInfo) {
						w.Errorf("%s keeps its key", after[i].Subject)
					}
				}
				if slices.ContainsFunc(trusted, func(t certs.Trust) bool { return t.Has(w.old.Certificate) }) {
					w.Error("the old CA is still trusted")
				}
			})
		})
	}
}

func TestRoutineRotationWaitsForNodesAndLogins(t *testing.T) {
	inWorld(t, false, func(w *world) {
		node, request := w.machines[controllers], w.request()
		w.logins = []string{"ann"}
		if status := w.settle(request, w.machines[:controllers]); status.Step != cluster.RotationTrusting || status.Obstacles[0].Node != node.id {
			w.Errorf("without a node, the rotation is at %+v", status)
		}
		for _, id := range []string{w.machines[1].id, node.id} {
			request.Skip = []string{id}
			if _, err := w.machines[0].controller.Advance(w.Context(), request); !errors.Is(err, cluster.ErrConflict) {
				w.Errorf("skipping a controller or a connected node: %v", err)
			}
		}
		w.update(func(tx store.Tx) error {
			return state.Nodes.Put(tx, cluster.Node{ID: node.id, State: cluster.NodeMissing})
		})
		if status := w.settle(request, w.machines[:controllers]); status.Step != cluster.RotationRenewing || !slices.Equal(status.Logins, w.logins) {
			w.Errorf("with an old login, the rotation is at %+v", status)
		}
		request.Force = true
		if status := w.settle(request, w.machines[:controllers]); !status.Done || !slices.Equal(status.Skipped, request.Skip) {
			w.Errorf("with force, the rotation is at %+v", status)
		}
	})
}

func TestThiefIsLockedOut(t *testing.T) {
	inWorld(t, true, func(w *world) {
		first, later := w.machines[0].controller, time.Now().Add(time.Hour)
		must(first.Advance(w.Context(), w.request()))
		forged := w.request()
		forged.Code = must(cluster.NewRotationCode(w.old.DeriveKey, ""))
		if _, err := first.Advance(w.Context(), forged); !errors.Is(err, cluster.ErrPermission) {
			w.Errorf("advancing with the old key: %v", err)
		}
		for _, m := range w.machines {
			w.confirm(m)
		}
		victim, report := w.machines[2], api.RotationReport{Recipient: []byte("the thief's")}
		for name, proof := range map[string][]byte{
			"no proof":            nil,
			"another node's code": w.machines[3].code.Prove(report.Message()),
			"a replayed proof":    victim.code.Prove(api.RotationReport{}.Message()),
		} {
			report.Proof = proof
			if _, err := first.Exchange(w.Context(), victim.id, report); !errors.Is(err, cluster.ErrPermission) {
				w.Errorf("asking for the key with %s: %v", name, err)
			}
		}
		w.update(func(tx store.Tx) error {
			return errors.Join(
				state.Users.Put(tx, state.User{ID: "u", Name: "u", Password: "hash", Invitation: "digest", Factor: &state.SecondFactor{}}),
				state.APIKeys.Put(tx, state.APIKey{ID: "k", Name: "k", Expires: later}),
				state.Sessions.Put(tx, state.Session{Digest: "s", User: "u"}),
				state.Tokens.Put(tx, cluster.Token{ID: "t", Expires: later}),
				state.Certificates.Put(tx, cluster.UserCertificate{Serial: "c", Name: "c", Expires: later}),
				state.HostCertificates.Put(tx, cluster.HostCertificate{Name: "h", RenewAt: later}))
		})
		if status := w.settle(w.request(), w.machines); !status.Done {
			w.Fatalf("the rotation is at %+v", status)
		}
		view, now := w.db.Latest(), time.Now()
		user := must(state.Users.Get(view, "u"))
		for name, remains := range map[string]bool{
			"a user's credential": user.Password != "" || user.Invitation != "" || user.Factor != nil,
			"an API key":          must(state.APIKeys.Get(view, "k")).Expires.After(now),
			"a session or token":  state.Sessions.Len(view)+state.Tokens.Len(view) > 0,
			"a certificate":       !must(state.Certificates.Get(view, "c")).ExpiredAt(now),
			"a host's key":        must(state.HostCertificates.Get(view, "h")).RenewAt.After(now),
		} {
			if remains {
				w.Errorf("%s remains valid", name)
			}
		}
	})
}
