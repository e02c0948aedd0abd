package apiserver

import (
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop/looptest"
	"github.com/ciaocloud/ciao/cluster/controller/usecase"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestMissingTenantNamesTheMemoryStore(t *testing.T) {
	db := looptest.Open(t)
	for _, volatile := range []bool{false, true} {
		c, err := usecase.New(usecase.Config{Store: db, Volatile: volatile})
		require.NoError(t, err)
		s := &Server{config: Config{Controller: c}}
		for _, noun := range []string{"tenant", "instance"} {
			detail := s.translate(t.Context(), cluster.NotFound(noun, "x")).Detail
			if strings.Contains(detail, "in memory") != (volatile && noun == "tenant") {
				t.Errorf("in memory %t: %s", volatile, detail)
			}
		}
	}
}
