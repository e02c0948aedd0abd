package user

import (
	"encoding/base32"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pquerna/otp/totp"

	"github.com/ciaocloud/ciao/cluster"
	vault "github.com/ciaocloud/ciao/cluster/controller/apps/secret"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/access"
)

const period = codePeriod * time.Second

// authority stands for the key of a CA.
type authority byte

func (a authority) DeriveKey(string) ([]byte, error) { return slices.Repeat([]byte{byte(a)}, 32), nil }

func (f *fixture) useAuthority(a authority) {
	made, err := vault.New(f.config.Store, a)
	f.want(nil, err)
	f.config.Vault = made
}

// cheapHash is a hash of the password secret that takes microseconds to check.
func (f *fixture) cheapHash() string {
	hash := passwordHash{memoryKiB: 8, passes: 1, lanes: 1, salt: []byte("12345678")}
	hash.key, _ = f.hasher.derive(f.t.Context(), home, secret, hash)
	return hash.String()
}

// person is a user with the password secret, a session and, after enrol, a phone.
type person struct {
	*fixture
	name, token, key string
	recovery         []string
}

func (f *fixture) person(name string, role cluster.Role) *person {
	f.t.Helper()
	row := f.invited(name, role).User
	row.Password, row.Invitation = f.cheapHash(), ""
	f.write(func(tx store.Tx) error { return state.Users.Put(tx, row) })
	return &person{fixture: f, name: name, token: f.session(row.ID).Token}
}

func (p *person) self() access.Caller { return p.caller(p.token) }

// code returns the code of a step relative to the present one.
func (p *person) code(steps int) string {
	code, err := totp.GenerateCode(p.key, time.Now().Add(time.Duration(steps)*period))
	p.want(nil, err)
	return code
}

// wrong returns six digits that are not valid now.
func (p *person) wrong() string {
	for n := 0; ; n++ {
		if code := fmt.Sprintf("%06d", n); matchStep(p.key, code, time.Now()) == 0 {
			return code
		}
	}
}

// enrol returns when the enrolment's code is out of the window.
func (p *person) enrol(code string) *person {
	p.t.Helper()
	enrolment, err := p.StartEnrolment(p.t.Context(), p.self(), Proof{secret, code, home})
	p.want(nil, err)
	p.key = enrolment.Key
	p.recovery, err = p.EnableFactor(p.t.Context(), p.self(), enrolment.Token, p.code(0))
	p.want(nil, err)
	time.Sleep(3 * period)
	return p
}

func (p *person) logIn(code string) error {
	return errOf(p.LogIn(p.t.Context(), p.name, secret, code, home))
}

func (p *person) challenge() string {
	p.t.Helper()
	challenge, ok := errors.AsType[*Challenge](p.logIn(""))
	if !ok || !errors.Is(challenge, ErrDenied) {
		p.t.Fatalf("the password alone gives %v", challenge)
	}
	return challenge.Token
}

func (p *person) answer(challenge, code string) error {
	return errOf(p.AnswerChallenge(p.t.Context(), challenge, code, home))
}

// The SHA-1 vectors of RFC 6238, appendix B, have eight digits, of which a code is the last six.
func TestVectorsOfRFC6238(t *testing.T) {
	key := base32.StdEncoding.EncodeToString([]byte("12345678901234567890"))
	for seconds, code := range map[int64]string{
		59: "94287082", 1111111109: "07081804", 1111111111: "14050471", 1234567890: "89005924", 2000000000: "69279037", 20000000000: "65353130",
	} {
		for skew := int64(-1); skew <= 2; skew++ {
			want := uint64(seconds / 30)
			if skew == 2 {
				want = 0
			}
			if got := matchStep(key, code[2:], time.Unix(seconds+30*skew, 0)); got != want {
				t.Errorf("at %d and %d steps: step %d, want %d", seconds, skew, got, want)
			}
		}
	}
}

func TestEnrolment(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		ctx, ann, bob := t.Context(), f.person("ann@blue", owner), f.person("bob@blue", member)
		f.config.Cluster = "lab"
		other := f.session(ann.self().User)
		f.want(cluster.ErrInvalid, errOf(f.StartEnrolment(ctx, ann.self(), Proof{Password: "wrong"})))
		f.want(cluster.ErrPermission, errOf(f.StartEnrolment(ctx, f.caller(f.key(ann.self(), blue, owner).Token), Proof{Password: secret})))
		late, err := f.StartEnrolment(ctx, ann.self(), Proof{Password: secret})
		f.want(nil, err)
		time.Sleep(EnrolmentLife)
		ann.key = late.Key
		f.want(cluster.ErrConflict, errOf(f.EnableFactor(ctx, ann.self(), late.Token, ann.code(0))))

		enrolment, err := f.StartEnrolment(ctx, ann.self(), Proof{Password: secret})
		f.want(nil, err)
		if ann.key = enrolment.Key; !strings.HasPrefix(enrolment.URI, "otpauth://totp/ciao%20lab:ann@blue?") || !strings.Contains(enrolment.URI, ann.key) {
			t.Errorf("the URI is %s", enrolment.URI)
		}
		f.want(cluster.ErrInvalid, errOf(f.EnableFactor(ctx, ann.self(), enrolment.Token, ann.wrong())))
		for _, thief := range []access.Caller{other.Caller, bob.self()} {
			f.want(cluster.ErrConflict, errOf(f.EnableFactor(ctx, thief, enrolment.Token, ann.code(0))))
		}
		f.want(errChallenge, ann.answer(enrolment.Token, ann.code(0)))
		f.want(nil, ann.logIn("")) // it is not active yet

		ann.recovery, err = f.EnableFactor(ctx, ann.self(), enrolment.Token, ann.code(0))
		f.want(nil, err)
		f.want(cluster.ErrConflict, errOf(f.EnableFactor(ctx, ann.self(), enrolment.Token, ann.code(0))))
		f.ended(other.Token)
		f.want(errCode, ann.logIn(ann.code(0)))
		row, _ := state.Users.Get(f.latest(), ann.self().User)
		stored, _ := json.Marshal(row)
		for _, text := range append(ann.recovery, ann.key, normalizeCode(ann.recovery[0])) {
			if strings.Contains(string(stored)+string(row.Factor.Sealed), text) {
				t.Errorf("the store has %s", text)
			}
		}
		if got := f.FactorOf(ann.self()); got != (FactorStatus{Enabled: true, RecoveryCodes: RecoveryCodes}) {
			t.Errorf("the status is %+v", got)
		}
	})
}

func TestChangingAFactorNeedsPasswordAndCode(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		ctx, ann := t.Context(), f.person("ann@blue", member).enrol("")
		for _, proof := range []Proof{{Password: secret}, {Password: secret, Code: ann.wrong()}, {Password: "wrong", Code: ann.code(0)}} {
			f.want(cluster.ErrInvalid, errOf(f.StartEnrolment(ctx, ann.self(), proof)))
			f.want(cluster.ErrInvalid, errOf(f.RenewRecoveryCodes(ctx, ann.self(), proof)))
			f.want(cluster.ErrInvalid, f.DisableFactor(ctx, ann.self(), proof))
		}
		renewed, err := f.RenewRecoveryCodes(ctx, ann.self(), Proof{secret, ann.code(0), home})
		f.want(nil, err)
		f.want(errRecoveryCode, ann.logIn(ann.recovery[0]))

		old := *ann
		ann.enrol(renewed[0])
		f.want(errRecoveryCode, ann.logIn(renewed[1]))
		if code := old.code(0); matchStep(ann.key, code, time.Now()) == 0 {
			f.want(errCode, ann.logIn(code))
		}
		f.want(nil, f.DisableFactor(ctx, ann.self(), Proof{secret, ann.code(0), home}))
		f.want(nil, ann.logIn(""))
		f.want(errNoFactor, errOf(f.RenewRecoveryCodes(ctx, ann.self(), Proof{Password: secret, From: home})))
	})
}

func TestChallenge(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		ctx, ann := t.Context(), f.person("ann@blue", member).enrol("")
		for _, code := range []string{"", ann.code(0), ann.recovery[0]} {
			if _, err := f.LogIn(ctx, ann.name, "wrong", code, home); err != errPassword {
				t.Errorf("a wrong password with the code %q gives %v", code, err)
			}
		}
		challenge := ann.challenge()
		f.ended(challenge)
		for _, damaged := range []string{"", "x", challenge[:len(challenge)-4], "AAAA" + challenge} {
			f.want(errChallenge, ann.answer(damaged, ann.code(0)))
		}
		f.want(errCodeForm, ann.answer(challenge, "12345"))
		f.want(nil, ann.answer(challenge, " "+ann.code(0)[:3]+"\u00a0"+ann.code(0)[3:]+"\n"))
		f.want(errChallenge, ann.answer(challenge, ann.recovery[0]))
		f.want(nil, ann.answer(ann.challenge(), strings.ToUpper(strings.ReplaceAll(ann.recovery[0], "-", " "))))

		challenge = ann.challenge()
		time.Sleep(ChallengeLife)
		f.want(errChallenge, ann.answer(challenge, ann.code(0)))
		challenge = ann.challenge()
		f.want(nil, errOf(f.Invite(ctx, f.ofBlue, blue, "ann")))
		f.want(errChallenge, ann.answer(challenge, ann.code(0)))
	})
}

// Random log-ins follow a model: a code works once, within one step, and never during a block.
func TestCodesAgainstAModel(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		ann, random := f.person("ann@blue", member).enrol(""), rand.New(rand.NewPCG(6, 238))
		var last int64
		var failures int
		var blocked time.Time
		used := map[int]bool{}
		for range 400 {
			time.Sleep(time.Duration(random.IntN(25)) * time.Second)
			if i := random.IntN(10 * RecoveryCodes); i < RecoveryCodes {
				if used[i] {
					f.want(errRecoveryCode, ann.logIn(ann.recovery[i]))
				} else {
					f.want(nil, ann.logIn(ann.recovery[i]))
					used[i], failures, blocked = true, 0, time.Time{}
				}
				continue
			}
			skew := random.IntN(7) - 3
			code, step := ann.code(skew), time.Now().Unix()/30+int64(skew)
			if matched := matchStep(ann.key, code, time.Now()); matched != 0 && matched != uint64(step) {
				continue // two steps have the same code by chance
			}
			switch err := ann.logIn(code); {
			case time.Now().Before(blocked):
				f.want(ErrThrottled, err)
			case skew*skew <= 1 && step > last:
				f.want(nil, err)
				last, failures = step, 0
			default:
				f.want(errCode, err)
				if failures++; failures >= 5 {
					blocked = time.Now().Add(time.Minute << (failures - 5))
				}
			}
		}
	})
}

func TestConcurrentCodes(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		ann, controllers := f.person("ann@blue", member).enrol(""), []*Directory{f.Directory, New(f.config)}
		race := func(code string, outcome error) int32 {
			var n atomic.Int32
			var all sync.WaitGroup
			for i := range 20 {
				all.Go(func() {
					from := origin(fmt.Sprint("192.0.2.", i), "198.51.100.1")
					if _, err := controllers[i%2].LogIn(t.Context(), ann.name, secret, code, from); errors.Is(err, outcome) {
						n.Add(1)
					}
				})
			}
			all.Wait()
			return n.Load()
		}
		if codes, recovery, guesses := race(ann.code(0), nil), race(ann.recovery[0], nil), race(ann.wrong(), errCode); codes != 1 || recovery != 1 || guesses != MaxWrongCodes {
			t.Errorf("a code worked %d times, a recovery code %d times, and %d guesses were checked", codes, recovery, guesses)
		}
	})
}

func TestOnlyThePasswordAllowsGuesses(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		ann := f.person("ann@blue", member).enrol("")
		for i := range 3 * MaxWrongCodes {
			f.want(errPassword, errOf(f.LogIn(t.Context(), ann.name, "wrong", ann.wrong(), origin(fmt.Sprint("203.0.113.", i), "198.51.100.1"))))
			f.want(errChallenge, ann.answer("forged", ann.wrong()))
		}
		f.want(nil, ann.logIn(ann.code(0)))

		guesses := 0
		for end := time.Now().AddDate(0, 0, 60); time.Now().Before(end); guesses++ {
			f.want(errCode, ann.logIn(ann.wrong()))
			row, _ := byLoginName(f.latest(), ann.name)
			time.Sleep(time.Until(row.Factor.Blocked))
		}
		if guesses < 60 || guesses > 75 {
			t.Errorf("60 days allow %d guesses", guesses)
		}
		f.want(errCode, ann.logIn(ann.wrong()))
		if err := ann.logIn(ann.code(0)); !errors.Is(err, ErrThrottled) || !strings.Contains(err.Error(), "in 24 hours") {
			t.Errorf("while blocked: %v", err)
		}
		f.want(nil, ann.logIn(ann.recovery[0]))
		f.want(nil, ann.logIn(ann.code(0)))
	})
}

func TestInvitationDoesNotBypassTheFactor(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		ann := f.person("ann@blue", member).enrol("")
		invited, err := f.Invite(t.Context(), f.ofBlue, blue, "ann")
		f.want(nil, err)
		accept := func(code string) error {
			return errOf(f.AcceptInvitation(t.Context(), invited.Token, secret, code, home))
		}
		f.want(errNoCode, accept(""))
		f.want(errCode, accept(ann.wrong()))
		if row, _ := byLoginName(f.latest(), ann.name); row.Password != "" || row.Factor.Failures != 1 {
			t.Errorf("after a wrong code, the user is %+v", row)
		}
		f.want(nil, accept(ann.code(0)))
		ann.challenge()
	})
}

func TestResetFactor(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		reset := func(caller access.Caller, scope, ref string) error {
			return errOf(f.ResetFactor(t.Context(), caller, scope, ref))
		}
		olga, ann := f.person("olga@blue", owner).enrol(""), f.person("ann@blue", member).enrol("")
		gus, root := f.person("gus@green", member).enrol(""), f.person("root", operator).enrol("")
		f.want(nil, f.setRole(olga.self(), blue, "root", viewer))
		if seen, _ := f.User(t.Context(), olga.self(), blue, "root"); seen.Factor != nil || !seen.FactorHidden {
			t.Errorf("an owner sees %+v", seen)
		}
		f.want(cluster.ErrPermission, reset(ann.self(), blue, "olga"))
		f.want(cluster.ErrPermission, reset(olga.self(), blue, "root"))
		f.want(cluster.ErrNotFound, reset(olga.self(), blue, gus.self().User))
		f.want(cluster.ErrPermission, reset(f.caller(f.key(olga.self(), blue, owner).Token), blue, "ann"))
		f.want(cluster.ErrConflict, reset(olga.self(), blue, "olga"))
		f.want(cluster.ErrConflict, reset(root.self(), all, "root"))

		f.want(nil, reset(olga.self(), blue, "ann"))
		f.want(cluster.ErrConflict, reset(olga.self(), blue, "ann"))
		f.ended(ann.token)
		f.want(nil, ann.logIn(""))

		// The last operator has lost the phone and the recovery codes.
		f.config.RequireSecondFactor = true
		f.want(nil, reset(f.root, all, "root"))
		login, err := f.LogIn(t.Context(), "root", secret, "", home)
		f.want(nil, err)
		if root.token = login.Token; root.self().Operator || !root.enrol("").self().Operator {
			t.Error("the role operator does not follow the second factor")
		}
	})
}

func TestRequirementOfTheCluster(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		ann := f.person("ann@blue", owner)
		key := f.key(ann.self(), blue, owner)
		f.config.RequireSecondFactor = true
		invited, err := f.AcceptInvitation(t.Context(), f.invited("root", operator).Token, secret, "", home)
		f.want(nil, err)
		for _, who := range []access.Caller{ann.self(), invited.Caller, f.caller(invited.Token)} {
			for _, operation := range access.Operations() {
				if level, _ := access.Least(operation); level != access.Anonymous && level != access.Authenticated &&
					level != access.Node && level != access.Peer {
					f.want(access.ErrNeedsFactor, who.Check(operation, blue))
				}
			}
		}
		certificate, err := f.IdentifyUser(t.Context(), invited.User.ID)
		f.want(nil, err)
		for _, who := range []access.Caller{f.caller(key.Token), certificate} {
			f.want(nil, who.Check("create-instances", blue))
			for _, operation := range []string{"create-api-key", "create-certificate", "create-token"} {
				f.want(access.ErrNeedsFactor, who.Check(operation, blue))
			}
		}
		f.want(nil, ann.enrol("").self().Check("create-api-key", blue))
		f.want(cluster.ErrConflict, f.DisableFactor(t.Context(), ann.self(), Proof{secret, ann.code(0), home}))
	})
}

func TestRequirementOfATenantStaysInIt(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		bob, root := f.person("bob", ""), f.person("root", operator)
		f.want(nil, errors.Join(f.setRole(f.root, blue, "bob", owner), f.setRole(f.root, green, "bob", owner), f.setRole(f.root, blue, "root", viewer)))
		before := bob.self()
		f.write(func(tx store.Tx) error {
			tenant, _ := state.Tenants.Get(tx, blue)
			tenant.RequireSecondFactor = true
			return state.Tenants.Put(tx, tenant)
		})
		f.want(access.ErrNeedsFactor, bob.self().Check("list-instances", blue))
		f.want(nil, bob.self().Check("create-api-key", green))
		f.want(nil, root.self().Check("create-api-key", blue))
		if bob.self().Retains(before, blue) || !bob.self().Retains(before, green) {
			t.Error("the requirement does not end exactly the streams in blue")
		}
		f.want(nil, bob.enrol("").self().Check("list-instances", blue))

		p := f.useOIDC()
		f.want(nil, f.setRole(f.root, blue, f.logInAs(p, nil).User.ID, member))
		f.want(nil, f.logInAs(p, nil).Caller.Check("list-instances", blue))
	})
}

func TestKeyIsSealedUnderTheCA(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		ann, bob := f.person("ann@blue", member).enrol(""), f.person("bob@blue", member).enrol("")
		f.Directory = New(f.config) // a restart, or a restore with the keys
		f.useAuthority(1)
		f.want(nil, ann.logIn(ann.code(0)))
		f.write(func(tx store.Tx) error {
			from, _ := byLoginName(tx, ann.name)
			to, _ := byLoginName(tx, bob.name)
			to.Factor = from.Factor
			return state.Users.Put(tx, to)
		})
		f.want(errOtherCA, bob.logIn(ann.code(1)))
		f.want(errRecoveryCode, bob.logIn(ann.recovery[0]))

		f.useAuthority(2)
		f.want(errOtherCA, ann.logIn(ann.code(1)))
		f.want(nil, ann.answer(ann.challenge(), ann.recovery[0]))
		f.want(nil, ann.logIn(ann.enrol(ann.recovery[1]).code(0)))
	})
}
