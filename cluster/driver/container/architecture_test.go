package container_test

import (
	"bytes"
	"context"
	"debug/elf"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/image"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/imagearchive/archivetest"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestProgramDecidesTheArchitecture(t *testing.T) {
	require.Docker(t)
	require.Root(t)
	n := newNode(t, "")
	reference := "ciao-test/foreign:" + random(4)
	layers := [][]byte{exported(t, n), archivetest.Files{"usr/local/bin/foreign": archivetest.Program(elf.EM_IA_64)}.Tar(t)}
	answer, err := n.engine.ImageLoad(t.Context(), bytes.NewReader(archivetest.Docker(t, archivetest.Image{Architecture: "s390x", Layers: layers, Names: []string{reference}})))
	require.NoError(t, err)
	_, err = io.ReadAll(answer.Body)
	require.NoError(t, errors.Join(err, answer.Body.Close()))
	t.Cleanup(func() { n.engine.ImageRemove(context.Background(), reference, image.RemoveOptions{Force: true}) })

	mislabelled, foreign := n.instance(t, untilStopped), n.instance(t, untilStopped)
	mislabelled.Spec.Image, foreign.Spec.Image, foreign.Spec.Command = reference, reference, []string{"foreign"}
	foreign.Spec.Environment = map[string]string{"PATH": "/bin:/usr/local/bin"}
	for _, err := range []error{n.driver.Pull(t.Context(), foreign), n.driver.Create(t.Context(), foreign, nil)} {
		if cluster.CauseOf(err) != cluster.CauseArchitecture || !strings.Contains(err.Error(), "it is for s390x") {
			t.Errorf("a foreign program: %v", err)
		}
	}
	n.run(t, mislabelled)
}
