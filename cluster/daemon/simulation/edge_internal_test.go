package simulation

import (
	"errors"
	"strconv"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
)

func TestEdgeThatExceedsMemoryIsRefused(t *testing.T) {
	if err := checkMemory(EdgeConfig{Members: 1 << 20}, 4<<30); err != nil {
		t.Errorf("with 4 GiB: %v", err)
	}
	err := checkMemory(EdgeConfig{Members: 1 << 20}, 1<<30)
	if !errors.Is(err, cluster.ErrInvalid) {
		t.Fatalf("with 1 GiB: %v", err)
	}
	_, advice, _ := strings.Cut(err.Error(), "simulate at most ")
	if most, _ := strconv.Atoi(advice); most < 1<<18 || checkMemory(EdgeConfig{Members: most}, 1<<30) != nil {
		t.Errorf("the advice does not work: %v", err)
	}
}
