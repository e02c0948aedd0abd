package certs_test

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

func TestRevocationsOutlastTheirCA(t *testing.T) {
	old, err := certs.NewAuthority("test", 0)
	require.NoError(t, err)
	next, err := old.Successor(true)
	require.NoError(t, err)
	user, err := old.Issue(certs.User("ann", "blue"))
	require.NoError(t, err)
	renewed, err := next.Reissue(user.Certificate)
	require.NoError(t, err)
	file := filepath.Join(t.TempDir(), "revoked.pem")
	require.NoError(t, old.Revoke(file, user.Certificate.SerialNumber))

	list, err := certs.WatchRevocations(file, next.Certificate, slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	if err := list.Check(renewed); !errors.Is(err, certs.ErrRevoked) {
		t.Errorf("the renewal of a revoked certificate: %v", err)
	}
	if list.Take(list.List()) == nil {
		t.Error("a list of the former CA is accepted from the network")
	}
	require.NoError(t, next.AdoptRevocations(file))
	if err := list.Take(list.List()); err != nil || list.Check(renewed) == nil {
		t.Errorf("the new CA has not adopted the list: %v", err)
	}
}

func TestInterruptedReplacementLeavesAUsablePair(t *testing.T) {
	ca, err := certs.NewAuthority("test", 0)
	require.NoError(t, err)
	certificate, key := filepath.Join(t.TempDir(), "node.pem"), filepath.Join(t.TempDir(), "key.pem")
	var pairs [2]*certs.Pair
	var both []byte
	for i := range pairs {
		pairs[i], err = ca.Issue(certs.Web("node"))
		require.NoError(t, errors.Join(err, pairs[i].Replace(certificate, key)))
		text, err := os.ReadFile(key)
		require.NoError(t, err)
		both = append(both, text...)
	}
	if keys, _ := certs.ParseKeyring(both); len(keys) != 2 {
		t.Errorf("the old key stays in the file: there are %d in all", len(keys))
	}
	require.NoError(t, os.WriteFile(key, both, 0o600))
	for _, pair := range pairs {
		require.NoError(t, certs.SaveCertificate(certificate, pair.Certificate))
		_, err := certs.Load(certificate, key)
		require.NoError(t, err)
	}
}
