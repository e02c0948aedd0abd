package apiserver_test

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
)

func TestSearchedPagesHaveACursor(t *testing.T) {
	a := apiservertest.New(t)
	blue := a.Tenant(apiservertest.Blue)
	c := a.Client(blue)
	if _, err := c.CreateWorkload(t.Context(), api.CreateWorkload{Name: "web", Kind: cluster.KindContainer, Image: "busybox"}); err != nil {
		t.Fatal(err)
	}
	if _, err := c.CreateInstances(t.Context(), api.CreateInstances{Workload: "web", Name: "web", Count: 3}); err != nil {
		t.Fatal(err)
	}
	var names []string
	for page := (api.List[api.Instance]{}); len(names) == 0 || page.Next != ""; {
		response := a.Get(blue, "/v1/instances?sort=-name&limit=2&after="+page.Next)
		if err := json.NewDecoder(response.Body).Decode(&page); err != nil || page.Total != 3 {
			t.Fatalf("total %d, %v", page.Total, err)
		}
		for _, i := range page.Items {
			names = append(names, i.Name)
		}
	}
	if got := strings.Join(names, " "); got != "web-3 web-2 web-1" {
		t.Errorf("the pages have %s", got)
	}
	for _, query := range []string{"sort=colour", "sort=-", "sort=name&after=web-1", "offset=-1", "state=active,gone", "state=,"} {
		if status := a.Get(blue, "/v1/instances?"+query).StatusCode; status != http.StatusUnprocessableEntity {
			t.Errorf("%s: status %d", query, status)
		}
	}
}
