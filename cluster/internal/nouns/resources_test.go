package nouns

import (
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

func TestDiskOfAVMIsNeverShownAsEmpty(t *testing.T) {
	for want, i := range map[string]api.Instance{
		"the size of its image or boot volume": {Kind: cluster.KindVM},
		MiB(600):                               {Kind: cluster.KindVM, DiskMiB: 600},
		MiB(0):                                 {Kind: cluster.KindContainer},
	} {
		if got := Instances.Values["disk"](i); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestUndoIsNotPromisedOnAFullNode(t *testing.T) {
	var undos Undos
	undos.Add(api.Undo{Type: "volume", Name: "pg", How: api.UndoUnlikely})
	if got := undos.Sentences("ciao"); len(got) != 1 || !strings.Contains(got[0], "volume pg probably cannot be undeleted") {
		t.Errorf("got %q", got)
	}
}
