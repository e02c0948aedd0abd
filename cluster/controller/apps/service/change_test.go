package service

import (
	"testing"

	"github.com/ciaocloud/ciao/cluster"
)

func TestRedeclaredImageIsAnotherImage(t *testing.T) {
	of := func(a cluster.Architecture) cluster.Recipe {
		return cluster.Recipe{Image: &cluster.ImageContent{Digest: "same", Architecture: a}}
	}
	for declared, want := range map[cluster.Architecture]change{cluster.AMD64: relabel, cluster.ARM64: replace} {
		if _, needed := compare(of(""), of(declared)); needed != want {
			t.Errorf("%s needs change %d, want %d", declared, needed, want)
		}
	}
}
