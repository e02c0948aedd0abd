package container_test

import (
	"context"
	"debug/elf"
	"fmt"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/image"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/imagearchive/archivetest"
	"github.com/ciaocloud/ciao/internal/registrytest"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestProgramDecidesTheArchitecture(t *testing.T) {
	require.Docker(t)
	require.Root(t)
	n := newNode(t, "")
	base, program := exported(t, n), archivetest.Files{"usr/local/bin/foreign": archivetest.Program(elf.EM_IA_64)}.Tar(t)
	config := fmt.Appendf(nil, `{"os": "linux", "architecture": "s390x", "config": {}, "rootfs": {"type": "layers", "diff_ids": [%q, %q]}}`,
		registrytest.Digest(base), registrytest.Digest(program))
	reference := registrytest.Start(t).Push(t, "foreign:1", config, base, program).Reference
	t.Cleanup(func() { n.engine.ImageRemove(context.Background(), reference, image.RemoveOptions{Force: true}) })

	mislabelled, foreign := n.instance(t, untilStopped), n.instance(t, untilStopped)
	mislabelled.Spec.Image, foreign.Spec.Image, foreign.Spec.Command = reference, reference, []string{"foreign"}
	login := puller{}.with(registrytest.Password).instance.Login
	mislabelled.Login, foreign.Login = login, login
	foreign.Spec.Environment = map[string]string{"PATH": "/bin:/usr/local/bin"}
	for _, err := range []error{n.driver.Pull(t.Context(), foreign), n.driver.Create(t.Context(), foreign, nil)} {
		if cluster.CauseOf(err) != cluster.CauseArchitecture || !strings.Contains(err.Error(), "it is for s390x") {
			t.Errorf("a foreign program: %v", err)
		}
	}
	n.run(t, mislabelled)
}
