package container

import (
	"debug/elf"
	"os"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/imagearchive"
	"github.com/ciaocloud/ciao/cluster/internal/imagearchive/archivetest"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestEmulatorsAreRecognized(t *testing.T) {
	const entry = "\ninterpreter /usr/bin/qemu-aarch64\nflags: POCF\noffset 0\n" +
		"magic 7f454c460201010000000000000000000200b700\nmask ffffffffffffff00fffffffffffffffffeffffff\n"
	directory := t.TempDir()
	for _, status := range []string{"enabled", "disabled"} {
		require.NoError(t, os.WriteFile(directory+"/any-name", []byte(status+entry), 0o600))
		for _, machine := range []elf.Machine{elf.EM_AARCH64, elf.EM_RISCV} {
			header := imagearchive.ProgramHeader(archivetest.Program(machine))
			header[16] = byte(elf.ET_DYN) // only the mask admits it
			if got := emulated(directory, header); got != (status == "enabled" && machine == elf.EM_AARCH64) {
				t.Errorf("%s, %s: %t", status, machine, got)
			}
		}
	}
}

func TestMissingVariantHasItsCause(t *testing.T) {
	for _, text := range []string{"no matching manifest for linux/arm64/v8 in the manifest list entries", "no match for platform in manifest: not found"} {
		if err := new(retries).failed("image", refusal(text), 0); cluster.CauseOf(err) != cluster.CauseArchitecture {
			t.Errorf("%s: %v", text, err)
		}
	}
}
