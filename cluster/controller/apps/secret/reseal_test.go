package secret

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/controller/store/backup"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// sealedTables returns the tables that have encrypted fields, from the sample with every field.
func sealedTables(t *testing.T) map[string]bool {
	file, err := os.Open(fmt.Sprintf("../../usecase/testdata/store-%d.backup", len(state.Schema().Migrations)))
	require.NoError(t, err)
	defer file.Close()
	sample, err := backup.NewReader(file)
	require.NoError(t, err)
	tables := map[string]bool{}
	for row, err := range sample.Rows() {
		require.NoError(t, err)
		if table, _, _ := strings.Cut(row.Path, "/"); regexp.MustCompile(`"sealed\w*":"`).Match(row.Value) {
			tables[table] = true
		}
	}
	return tables
}

func TestResealCoversEveryEncryptedValue(t *testing.T) {
	f := newFixture(t) // its two secrets are of an unrelated key, and stay as they are
	first, err := certs.NewAuthority("test", 0)
	require.NoError(t, err)
	second, err := first.Successor(true)
	require.NoError(t, err)
	old, err := New(f.store, first)
	require.NoError(t, err)
	next, err := New(f.store, second)
	require.NoError(t, err)

	value := []byte("sesame")
	secret, err := old.Create(t.Context(), "red", "word", "", value)
	require.NoError(t, err)
	_, err = old.PutLogin(t.Context(), "red", "registry.test", cluster.Credentials{User: "ann", Password: "sesame"})
	require.NoError(t, err)
	repository, channel, source := cluster.Repository{ID: "r"}, cluster.Channel{ID: "c"}, cluster.Source{ID: "s", Tenant: "red"}
	host, account, user := cluster.HostCertificate{Name: "h"}, state.ACMEAccount{ID: "a"}, state.User{ID: "u"}
	old.SealRepository(&repository, task.Access{})
	old.SealChannel(&channel, cluster.ChannelAccess{})
	source.Sealed = old.sealer.encrypt(value, sourceBinding(source))
	host.SealedKey, account.SealedKey = old.SealKey(host.Binding(), value), old.SealKey(account.Binding(), value)
	user.Factor = &state.SecondFactor{Sealed: old.SealForUser(user.FactorBinding(), value)}
	f.write(func(tx store.Tx) error {
		return errors.Join(state.Repositories.Put(tx, repository), state.Channels.Put(tx, channel), state.Sources.Put(tx, source),
			state.EarlierSources.Put(tx, source), state.HostCertificates.Put(tx, host), state.ACMEAccounts.Put(tx, account), state.Users.Put(tx, user),
			state.Ingress.Put(tx, cluster.Ingress{SealedEABKey: old.SealKey(cluster.EABBinding, value)}),
			state.ControllerSettings.Put(tx, state.SettingsRow{Key: "k", Sealed: old.SealKey(state.SettingsBinding, value)}))
	})

	tables := sealedTables(t)
	for _, want := range []int{len(tables), 0} {
		sweep := &state.Sweep{Store: f.store, Until: time.Now().Add(time.Hour)}
		if next.Reseal(t.Context(), sweep); sweep.Rows != want || sweep.Err != nil {
			t.Fatalf("%d rows were encrypted again (%v), want %d; the tables are %v", sweep.Rows, sweep.Err, want, tables)
		}
	}
	secret, err = state.Secrets.Get(f.store.Latest(), secret.ID)
	require.NoError(t, err)
	if got, _ := next.OpenSecret(secret); !bytes.Equal(got, value) || secret.Version != 1 {
		t.Errorf("version %d of the secret is %q", secret.Version, got)
	}
	if _, ok := old.OpenSecret(secret); ok {
		t.Error("the old key still opens the secret")
	}
	if _, ok := next.OpenTicket("challenge", old.SealForUser("challenge", value)); ok {
		t.Error("the old key can forge a ticket")
	}
}
