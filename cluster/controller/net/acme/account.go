package acme

import (
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"slices"
	"time"

	protocol "github.com/mholt/acmez/v3/acme"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

const accountDeadline = time.Minute

// accountKey returns nil if the account has no key, or one that cannot be decrypted.
func (m *manager) accountKey(a state.ACMEAccount) crypto.Signer {
	if len(a.SealedKey) == 0 {
		return nil
	}
	text, _ := m.env.Keys.OpenKey(a.Binding(), a.SealedKey)
	block, _ := pem.Decode(text)
	if block == nil {
		return nil
	}
	key, _ := x509.ParsePKCS8PrivateKey(block.Bytes)
	signer, _ := key.(crypto.Signer)
	return signer
}

// newKey returns a P-256 key, also as PEM.
func newKey() (crypto.Signer, []byte, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	return key, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), err
}

// register creates the account or finds it, and gives it the operator's contact. The key is stored
// first, so that a new leader does not open a second account.
func (m *manager) register(ctx context.Context, settings cluster.Ingress) error {
	_, fresh, err := newKey()
	if err != nil {
		return err
	}
	var row state.ACMEAccount
	err = m.update(ctx, func(tx store.Tx) error {
		if row, _ = state.ACMEAccounts.Get(tx, accountID(settings)); m.accountKey(row) != nil {
			return nil
		}
		row = state.ACMEAccount{ID: accountID(settings), Directory: directory(settings), Backoff: row.Backoff}
		row.SealedKey = m.env.Keys.SealKey(row.Binding(), fresh)
		return state.ACMEAccounts.Put(tx, row)
	})
	if err != nil || isPaused(row, settings) || row.Location != "" && row.Email == settings.Email {
		return err
	}

	s := m.connect(settings)
	defer s.close()
	limited, cancel := context.WithTimeout(ctx, m.scaled(accountDeadline))
	defer cancel()
	var contact []string
	if settings.Email != "" {
		contact = []string{"mailto:" + settings.Email}
	}
	account := protocol.Account{PrivateKey: m.accountKey(row), Contact: contact, TermsOfServiceAgreed: true}
	if row.Location == "" {
		err = m.bind(limited, s, &account, settings)
	}
	if err == nil {
		account, err = s.NewAccount(limited, account)
	}
	if err == nil && account.Location == "" {
		err = errors.New("the CA did not say where the account is")
	}
	var refusal cluster.Event
	if err == nil && contact != nil && (row.Location != "" || !slices.Equal(account.Contact, contact)) {
		_, err = s.UpdateAccount(limited, protocol.Account{PrivateKey: account.PrivateKey, Location: account.Location, Contact: contact})
		if problem, ok := errors.AsType[protocol.Problem](err); ok && problem.Status < 500 && s.demand == 0 {
			refusal, err = operatorEvent("change the e-mail address of the account with the CA", err), nil // must not stop renewals
		}
	}
	if ctx.Err() != nil {
		return nil
	}
	return m.update(ctx, func(tx store.Tx) error {
		if err != nil {
			return pause(tx, settings, row, err, s.demand)
		}
		if row.Location != "" { // a new account keeps its backoff until its first order logs in
			row.Backoff = state.ACMEBackoff{}
		}
		row.Location, row.Email = account.Location, settings.Email
		return errors.Join(state.ACMEAccounts.Put(tx, row), state.PutEvent(tx, refusal))
	})
}

// bind gives a new account the operator's external account binding, if there is one.
func (m *manager) bind(ctx context.Context, s *session, account *protocol.Account, settings cluster.Ingress) error {
	if settings.EABKeyID == "" {
		return nil
	}
	key, ok := m.env.Keys.OpenKey(cluster.EABBinding, settings.SealedEABKey)
	if !ok {
		return errors.New("the key of the external account binding cannot be decrypted; " + setBinding)
	}
	return account.SetExternalAccountBinding(ctx, s.Client, protocol.EAB{KeyID: settings.EABKeyID, MACKey: string(key)})
}

const setBinding = "set it with `ciao update ingress --eab-key-id ID --eab-key-file FILE`"

// logIn checks that the CA works and knows the account. Its errors therefore concern all tenants,
// and no tenant can cause one.
func (m *manager) logIn(ctx context.Context, s *session, row state.ACMEAccount) (protocol.Account, error) {
	key := m.accountKey(row)
	if key == nil {
		return protocol.Account{}, errors.New("the account has no key")
	}
	ctx, cancel := context.WithTimeout(ctx, m.scaled(accountDeadline))
	defer cancel()
	return s.GetAccount(ctx, protocol.Account{PrivateKey: key})
}

func isPaused(a state.ACMEAccount, settings cluster.Ingress) bool {
	return binds(a.Backoff, digest(settings)) && time.Now().Before(a.Backoff.RetryAt)
}

// pause records an error of the account. used is the row that the request was made with.
func pause(tx store.Tx, settings cluster.Ingress, used state.ACMEAccount, cause error, demand time.Duration) error {
	row, err := state.ACMEAccounts.Get(tx, used.ID)
	if err != nil || row.Location != used.Location || isPaused(row, settings) && demand == 0 {
		return nil // a concurrent order has recorded the same error
	}
	f, now := accountFailure(cause), time.Now().UTC()
	f.demand = demand
	problem, _ := errors.AsType[protocol.Problem](cause)
	if problem.Type == protocol.ProblemTypeExternalAccountRequired {
		cause = errors.New("it requires an external account binding; " + setBinding)
	}
	forgotten := problem.Type == protocol.ProblemTypeAccountDoesNotExist
	deactivated := problem.Type == protocol.ProblemTypeUnauthorized && row.Location != ""
	again := row.Backoff.Failures > 0 && row.Backoff.Cause == ""
	row.Backoff = backOff(row.Backoff, f, digest(settings), now, longestAccountPause)
	if forgotten || deactivated {
		row.Location = ""
		if !again && demand == 0 { // back off only if the CA loses the account repeatedly
			row.Backoff = state.ACMEBackoff{Failures: 1, Settings: digest(settings)}
		}
	}
	if deactivated {
		row.SealedKey = nil
	}
	return errors.Join(state.ACMEAccounts.Put(tx, row), state.PutEvent(tx, operatorEvent("use the account with the CA", cause)))
}
