package secret

import (
	"context"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Reseal encrypts all stored values under the present CA's key. It leaves those alone that no key
// opens.
func (v *Vault) Reseal(ctx context.Context, s *state.Sweep) {
	again := v.sealer.reseal
	key := func(sealed *[]byte, binding string) bool { return again(sealed, []byte(ingressPrefix+binding)) }
	state.SweepEdit(ctx, s, state.Secrets.Table, func(r *cluster.Secret) bool { return again(&r.Sealed, binding(*r)) })
	state.SweepEdit(ctx, s, state.Logins.Table, func(r *cluster.RegistryLogin) bool { return again(&r.Sealed, loginBinding(*r)) })
	state.SweepEdit(ctx, s, state.Repositories.Table, func(r *cluster.Repository) bool { return again(&r.Sealed, repositoryBinding(*r)) })
	state.SweepEdit(ctx, s, state.Channels.Table, func(r *cluster.Channel) bool { return again(&r.Sealed, channelBinding(*r)) })
	for _, table := range []*store.Table[cluster.Source]{state.Sources.Table, state.EarlierSources} {
		state.SweepEdit(ctx, s, table, func(r *cluster.Source) bool { return again(&r.Sealed, sourceBinding(*r)) })
	}
	state.SweepEdit(ctx, s, state.HostCertificates, func(r *cluster.HostCertificate) bool { return key(&r.SealedKey, r.Binding()) })
	state.SweepEdit(ctx, s, state.ACMEAccounts, func(r *state.ACMEAccount) bool { return key(&r.SealedKey, r.Binding()) })
	state.SweepEdit(ctx, s, state.Ingress, func(r *cluster.Ingress) bool { return key(&r.SealedEABKey, cluster.EABBinding) })
	state.SweepEdit(ctx, s, state.ControllerSettings, func(r *state.SettingsRow) bool { return key(&r.Sealed, state.SettingsBinding) })
	state.SweepEdit(ctx, s, state.Users.Table, func(u *state.User) bool {
		if u.Factor == nil {
			return false
		}
		u.Factor = new(*u.Factor)
		return again(&u.Factor.Sealed, []byte(userPrefix+u.FactorBinding()))
	})
}
