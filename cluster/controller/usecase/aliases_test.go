package usecase

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/apps/service"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/require"
)

// putAliased puts the service PROJECT-ALIAS, for the first of its aliases.
func (w *world) putAliased(project, await string, count int, aliases ...string) (result service.Result, err error) {
	name := project + "-" + aliases[0]
	recipe, err := w.c.NewWorkload(w.tenant.ID, WorkloadRequest{Name: name, Spec: containerSpec()})
	if err != nil {
		return result, err
	}
	err = w.c.Transact(w.ctx, w.tenant.ID, func(tx store.Tx) (err error) {
		result, err = service.Put(tx, w.c.site, service.Request{
			Tenant: w.tenant.ID, Name: name, Workload: name, Recipe: &recipe, Await: await,
			Spec: cluster.ServiceSpec{Project: project, Count: count, Aliases: aliases},
		})
		return err
	})
	return result, err
}

func TestInstancesAwaitTheAliasesOfTheirProject(t *testing.T) {
	inWorld(t, func(w *world) {
		w.services = true
		w.restart()
		w.create(1, "before")
		_, shop := w.putAliased("shop", "shop-db", 1, "web")
		_, blog := w.putAliased("blog", "blog-db", 1, "web")
		require.NoError(t, errors.Join(shop, blog))
		w.until("both wait", func() bool {
			return len(w.instances()) == 3 && strings.Contains(w.instance("shop-web-1").Reason, "service shop-db of its project does not exist yet")
		})
		_, err := w.putAliased("shop", "", 0, "db")
		require.NoError(t, err)
		w.untilState(cluster.Active, 2)
		time.Sleep(time.Second)
		if got := w.instance("blog-web-1").State; got != cluster.Scheduled {
			t.Errorf("the other project's instance is %s", got)
		}
		time.Sleep(cluster.MaxAwait) // blog-db never comes
		w.untilState(cluster.Active, 3)

		result, err := w.putAliased("shop", "", 1, "web", "WWW")
		if require.NoError(t, err); result.Effect != cluster.EffectNone || result.Service.Current.Number != 1 {
			t.Errorf("a new alias has the effect %s", result.Effect)
		}
		w.create(1, "after")
		if n := state.Subnets.Len(reader(w)); n != 1 {
			t.Errorf("two projects and two instances are in %d subnets", n)
		}
	})
}

func TestAliasesOfATenantAreBounded(t *testing.T) {
	inWorld(t, func(w *world) {
		put := func(n int) error {
			aliases := []string{fmt.Sprint("s", n)}
			for k := range cluster.MaxAliases - 1 {
				aliases = append(aliases, strings.Repeat(fmt.Sprintf("%060d.", k), 4)+"x")
			}
			_, err := w.putAliased("shop", "", 0, aliases...)
			return err
		}
		for n := range 8 {
			require.NoError(t, put(n))
		}
		if err := put(8); !errors.Is(err, cluster.ErrTooLarge) {
			t.Errorf("beyond the bound: %v", err)
		}
		require.NoError(t, put(7))
	})
}
