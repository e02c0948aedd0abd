// Package archivetest builds image archives for tests. Start reading at [Image].
package archivetest

import (
	"archive/tar"
	"bytes"
	"cmp"
	"crypto/sha256"
	"debug/elf"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"

	"github.com/ciaocloud/ciao/internal/require"
)

// Image describes a container image.
type Image struct {
	Architecture string   // default: this machine's
	Layers       [][]byte // tar archives
	Compression  string   // of the layers: gzip, zstd or none
	DiffIDs      []string // what the configuration claims; default: the truth
	Names        []string // RepoTags, for Docker
	Label        string   // the value of a label
}

// Program returns the beginning of a 64-bit executable for a machine.
func Program(machine elf.Machine) []byte {
	return binary.LittleEndian.AppendUint16([]byte(elf.ELFMAG+"\x02\x01\x01\x00\x00\x00\x00\x00\x00\x00\x00\x00\x02\x00"), uint16(machine))
}

// Files are the members of a tar archive, by name.
type Files map[string][]byte

// Tar packs the files. All are executable.
func (f Files) Tar(t testing.TB) []byte {
	t.Helper()
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	for _, name := range slices.Sorted(maps.Keys(f)) {
		require.NoError(t, w.WriteHeader(&tar.Header{Name: name, Mode: 0o755, Size: int64(len(f[name]))}))
		_, err := w.Write(f[name])
		require.NoError(t, err)
	}
	require.NoError(t, w.Close())
	return out.Bytes()
}

// Digest is the digest of a blob.
func Digest(blob []byte) string { return fmt.Sprintf("sha256:%x", sha256.Sum256(blob)) }

type object = map[string]any

// Docker is an archive of one image as docker save writes it.
func Docker(t testing.TB, image Image) []byte {
	t.Helper()
	files := Files{"config.json": image.config(t)}
	var layers []string
	for i, layer := range image.Layers {
		layers = append(layers, fmt.Sprintf("%d/layer.tar", i))
		files[layers[i]] = image.compress(t, layer)
	}
	files["manifest.json"] = encode(t, []object{{"Config": "config.json", "Layers": layers, "RepoTags": image.Names}})
	return files.Tar(t)
}

// OCI is an OCI archive. Several images form a multi-platform index.
func OCI(t testing.TB, images ...Image) []byte {
	t.Helper()
	return Layout(t, images...).Tar(t)
}

// Layout is the content of [OCI].
func Layout(t testing.TB, images ...Image) Files {
	t.Helper()
	files := Files{"oci-layout": []byte(`{"imageLayoutVersion":"1.0.0"}`)}
	add := func(kind string, blob []byte) object {
		files["blobs/"+strings.Replace(Digest(blob), ":", "/", 1)] = blob
		return object{"mediaType": "application/vnd.oci.image." + kind, "digest": Digest(blob), "size": len(blob)}
	}
	var manifests []object
	for _, image := range images {
		var layers []object
		for _, layer := range image.Layers {
			layers = append(layers, add(strings.TrimSuffix("layer.v1.tar+"+image.Compression, "+"), image.compress(t, layer)))
		}
		manifest := add("manifest.v1+json", encode(t, object{"schemaVersion": 2, "config": add("config.v1+json", image.config(t)), "layers": layers}))
		if len(images) > 1 {
			manifest["platform"] = object{"os": "linux", "architecture": cmp.Or(image.Architecture, runtime.GOARCH)}
		}
		manifests = append(manifests, manifest)
	}
	if len(images) > 1 {
		manifests = []object{add("index.v1+json", encode(t, object{"schemaVersion": 2, "manifests": manifests}))}
	}
	files["index.json"] = encode(t, object{"schemaVersion": 2, "manifests": manifests})
	return files
}

func (i Image) config(t testing.TB) []byte {
	ids := i.DiffIDs
	if ids == nil {
		for _, layer := range i.Layers {
			ids = append(ids, Digest(layer))
		}
	}
	return encode(t, object{
		"os":           "linux",
		"architecture": cmp.Or(i.Architecture, runtime.GOARCH),
		"config":       object{"Labels": object{"test": i.Label}},
		"rootfs":       object{"type": "layers", "diff_ids": ids},
	})
}

func (i Image) compress(t testing.TB, layer []byte) []byte {
	switch i.Compression {
	case "gzip":
		var out bytes.Buffer
		w := gzip.NewWriter(&out)
		_, err := w.Write(layer)
		require.NoError(t, cmp.Or(err, w.Close()))
		return out.Bytes()
	case "zstd":
		w, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1))
		require.NoError(t, err)
		return w.EncodeAll(layer, nil)
	}
	return layer
}

func encode(t testing.TB, value any) []byte {
	text, err := json.Marshal(value)
	require.NoError(t, err)
	return text
}
