package usecase

import (
	"errors"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
)

func TestDiskDoesNotGrowToLessThanItsImage(t *testing.T) {
	i := cluster.Instance{Kind: cluster.KindVM, Image: &cluster.ImageContent{DiskBytes: 1 << 30}}
	i.Spec = cluster.WorkloadSpec{Kind: cluster.KindVM, Image: "tiny", Requirements: cluster.Requirements{DiskMiB: 600}}
	if err := checkSize(nil, i, cluster.Size{}); !errors.Is(err, cluster.ErrInvalid) || !strings.Contains(err.Error(), "1024 MiB") {
		t.Errorf("got %v", err)
	}
}
