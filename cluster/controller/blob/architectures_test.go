package blob

import (
	"bytes"
	"compress/flate"
	"debug/elf"
	"encoding/binary"
	"errors"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/imagearchive/archivetest"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestArchitectureIsDetected(t *testing.T) {
	x86, arm := archivetest.Program(elf.EM_X86_64), archivetest.Program(elf.EM_AARCH64)
	variant := func(architecture string, diffIDs ...string) archivetest.Image {
		return archivetest.Image{Architecture: architecture, DiffIDs: diffIDs, Layers: [][]byte{archivetest.Files{"a": nil}.Tar(t)}}
	}
	disk := make([]byte, 1<<16)
	copy(disk[sector:], gptSignature)
	copy(disk[gptEntries+gptEntryBytes:], "\x45\xb0\x21\xb9\xf0\x1d\xc3\x41\xaf\x44\x4c\x6f\x28\x0d\x3f\xae")
	compressed := qcow2(func(file []byte) {
		binary.BigEndian.PutUint64(file[4<<16:], compressedEntry|5<<16+7)
		w, _ := flate.NewWriter(bytes.NewBuffer(file[5<<16+7:][:0]), flate.BestSpeed)
		_, err := w.Write(disk)
		require.NoError(t, errors.Join(err, w.Close()))
	})
	for name, test := range map[string]struct {
		data           []byte
		declared, want cluster.Architecture
		refusal        string
	}{
		"docker save":        {data: archivetest.Docker(t, variant("arm64")), want: "arm64"},
		"386":                {data: archivetest.Docker(t, variant("386")), want: "amd64"},
		"index":              {data: archivetest.OCI(t, variant("arm64"), variant("amd64")), want: "any"},
		"damaged variant":    {data: archivetest.OCI(t, variant("arm64", digestOf(nil)), variant("amd64")), want: "amd64"},
		"damaged arm64":      {data: archivetest.Docker(t, variant("arm64", digestOf(nil))), refusal: "digest"},
		"misdeclared":        {data: archivetest.Docker(t, variant("amd64")), declared: "arm64", refusal: "--override-arch arm64"},
		"root with emulator": {data: archivetest.Files{"sh": arm, "ls": arm, "cp": arm, "qemu": x86}.Tar(t), want: "arm64"},
		"bundle":             {data: archivetest.Files{"a": arm, "b": x86}.Tar(t), want: "amd64"},
		"misdeclared root":   {data: archivetest.Files{"sh": x86}.Tar(t), declared: "arm64", refusal: "are for amd64"},
		"no programs":        {data: archivetest.Files{"a": nil}.Tar(t), want: "any"},
		"raw":                {data: disk, want: "arm64"},
		"qcow2":              {data: qcow2(func(file []byte) { copy(file[5<<16:], disk) }), want: "arm64"},
		"compressed qcow2":   {data: compressed, want: "arm64"},
		"blank disk":         {data: qcow2(nil)},
	} {
		found, err := inspect(t.Context(), bytes.NewReader(test.data), cluster.Image{Bytes: int64(len(test.data)), Architecture: test.declared}, limit)
		if (err != nil) != (test.refusal != "") || err != nil && !strings.Contains(err.Error(), test.refusal) || err == nil && found.Architecture != test.want {
			t.Errorf("%s: %q, %v", name, found.Architecture, err)
		}
	}
}
