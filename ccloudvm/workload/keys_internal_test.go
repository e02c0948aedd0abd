package workload

import (
	"fmt"
	"strings"
	"testing"
)

func TestUnknownKeysStopAfterTwenty(t *testing.T) {
	config := &cloudConfig{}
	for i := range 1000 {
		config.keys = append(config.keys, fmt.Sprintf("unheard_of_%d", i))
	}
	if _, others := unknownKeys(config); len(others) != 21 || !strings.Contains(others.Error(), "stopped after 20") {
		t.Errorf("%d problems: %.3000v", len(others), others)
	}
}
