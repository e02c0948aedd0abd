package web

import (
	"errors"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
)

func TestUnansweredUploadIsLookedUp(t *testing.T) {
	a := apiservertest.New(t)
	c := a.Client(a.Tenant(apiservertest.Blue))
	for name, want := range map[string]error{"disk": nil, "text": cluster.ErrInvalid} {
		content := string(make([]byte, 1<<20))
		if want != nil {
			content = name
		}
		image, err := c.CreateImage(t.Context(), api.CreateImage{Name: name, Bytes: int64(len(content))})
		if err != nil {
			t.Fatal(err)
		}
		_, _ = c.UploadImage(t.Context(), image.ID, 0, strings.NewReader(content)) // the answer is lost
		if _, err := awaitCheck(t.Context(), c, image.ID, cluster.ErrTimeout); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", name, err, want)
		}
	}
}
