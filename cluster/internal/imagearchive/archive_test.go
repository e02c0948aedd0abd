package imagearchive_test

import (
	"archive/tar"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/imagearchive"
	. "github.com/ciaocloud/ciao/cluster/internal/imagearchive/archivetest"
	"github.com/ciaocloud/ciao/internal/require"
)

const limit = 1 << 20

// check judges an archive as the controller does.
func check(ctx context.Context, data []byte) (*imagearchive.Image, error) {
	image, err := imagearchive.Open(ctx, bytes.NewReader(data), int64(len(data)))
	if err == nil {
		_, err = image.Check(ctx, limit)
	}
	if !errors.Is(err, imagearchive.ErrNoImage) {
		return image, err
	}
	files, err := imagearchive.ReadFileSystem(ctx, bytes.NewReader(data), int64(len(data)), limit)
	if err != nil {
		return nil, err
	}
	return nil, files.CheckRoot("")
}

func untar(t *testing.T, data []byte) Files {
	t.Helper()
	files := Files{}
	for r := tar.NewReader(bytes.NewReader(data)); ; {
		header, err := r.Next()
		if errors.Is(err, io.EOF) {
			return files
		}
		require.NoError(t, err)
		files[header.Name], err = io.ReadAll(r)
		require.NoError(t, err)
	}
}

// loaded returns the layers that the engine would get of an archive.
func loaded(t *testing.T, data []byte) (layers [][]byte) {
	t.Helper()
	image, err := check(t.Context(), data)
	if image == nil || err != nil {
		t.Fatalf("no image: %v", err)
	}
	var out bytes.Buffer
	require.NoError(t, image.WriteDocker(t.Context(), &out, "ours:1"))
	files := untar(t, out.Bytes())
	var manifest []struct{ RepoTags, Layers []string }
	require.NoError(t, json.Unmarshal(files["manifest.json"], &manifest))
	if len(manifest) != 1 || !slices.Equal(manifest[0].RepoTags, []string{"ours:1"}) || len(files) != len(manifest[0].Layers)+2 {
		t.Fatalf("the engine would get %+v in %v", manifest, slices.Sorted(maps.Keys(files)))
	}
	for _, name := range manifest[0].Layers {
		layers = append(layers, files[name])
	}
	return layers
}

func TestImagesAreConverted(t *testing.T) {
	layers := [][]byte{Files{"one": []byte("1")}.Tar(t), Files{"two": []byte("2")}.Tar(t)}
	other := [][]byte{Files{"other": nil}.Tar(t)}
	named := untar(t, Docker(t, Image{Layers: layers, Names: []string{"victim:1"}}))
	named["repositories"], named["index.json"] = []byte(`{"victim":{"1":"0"}}`), []byte("{}")
	for name, data := range map[string][]byte{
		"docker save with names": named.Tar(t),
		"OCI":                    OCI(t, Image{Layers: layers}),
		"gzip":                   OCI(t, Image{Layers: layers, Compression: "gzip"}),
		"zstd":                   OCI(t, Image{Layers: layers, Compression: "zstd"}),
		"several platforms": OCI(t, Image{Layers: other, Architecture: "s390x"}, Image{Layers: other, Architecture: "386"},
			Image{Layers: layers}, Image{Layers: other, Architecture: "unknown"}),
	} {
		t.Run(name, func(t *testing.T) {
			if !cmp.Equal(loaded(t, data), layers) {
				t.Error("the engine would get other layers")
			}
		})
	}
}

// TestArchivesOfSkopeo guards against a mistake that this package shares with archivetest.
func TestArchivesOfSkopeo(t *testing.T) {
	layer := Files{"one": []byte("1")}.Tar(t)
	files, err := filepath.Glob("testdata/*.tar")
	if err != nil || len(files) == 0 {
		t.Fatalf("no archives: %v", err)
	}
	for _, file := range files {
		data, err := os.ReadFile(file)
		require.NoError(t, err)
		if got := loaded(t, data); len(got) == 0 || !cmp.Equal(untar(t, got[0]), untar(t, layer)) {
			t.Errorf("%s: the engine would get other layers", file)
		}
	}
}

func TestRefusals(t *testing.T) {
	small := [][]byte{Files{"one": []byte("1")}.Tar(t)}
	empties := Files{}
	for i := range 300 {
		empties[strings.Repeat("a", i/20+1)+string(rune('a'+i%20))] = nil
	}
	without := Layout(t, Image{Layers: small})
	delete(without, "blobs/"+strings.Replace(Digest(small[0]), ":", "/", 1))
	inDirectory := Files{}
	for name, content := range Layout(t, Image{Layers: small}) {
		inDirectory["image/"+name] = content
	}
	two := Layout(t, Image{Layers: small}, Image{Layers: [][]byte{small[0], small[0]}})
	for name, content := range two {
		if strings.HasPrefix(name, "blobs/") && bytes.Contains(content, []byte(`"platform"`)) {
			two["index.json"] = content
		}
	}
	loop := []byte(`{"manifests":[{"digest":"sha256:0"}]}`)
	s390x := append([]byte("\x7fELF\x02\x02\x01"), append(make([]byte, 11), 0, 22)...)
	for name, test := range map[string]struct {
		data []byte
		says string
	}{
		"another architecture":    {Docker(t, Image{Layers: small, Architecture: "s390x"}), "is for linux/s390x"},
		"other platforms only":    {OCI(t, Image{Layers: small, Architecture: "s390x"}, Image{Layers: small, Architecture: "ppc64le"}), "linux/ppc64le, linux/s390x"},
		"two saved images":        {Files{"manifest.json": []byte(`[{"Config":"a"},{"Config":"b"}]`)}.Tar(t), "holds 2 images"},
		"two OCI images":          {two.Tar(t), "several images"},
		"a missing layer":         {without.Tar(t), "the archive lacks"},
		"no layers":               {OCI(t, Image{}), "no container image"},
		"too many layers":         {OCI(t, Image{Layers: slices.Repeat(small, imagearchive.MaxLayers+1)}), "docker export"},
		"a huge label":            {OCI(t, Image{Layers: small, Label: strings.Repeat("a", imagearchive.MaxSettingsBytes)}), "settings take"},
		"a false digest":          {OCI(t, Image{Layers: small, DiffIDs: []string{Digest(nil)}}), "does not have the digest"},
		"a layer of no tar":       {OCI(t, Image{Layers: [][]byte{bytes.Repeat([]byte("x"), 1024)}}), "damaged"},
		"an xz layer":             {OCI(t, Image{Layers: [][]byte{[]byte("\xfd7zXZ\x00..")}}), "neither gzip"},
		"an index in a loop":      {Files{"oci-layout": nil, "index.json": loop, "blobs/sha256/0": loop}.Tar(t), "more than 64 manifests"},
		"a bomb":                  {OCI(t, Image{Layers: [][]byte{Files{"a": make([]byte, 2*limit)}.Tar(t)}, Compression: "zstd"}), "more than 1 MiB"},
		"a bomb after the end":    {OCI(t, Image{Layers: [][]byte{make([]byte, 2*limit)}, Compression: "gzip"}), "more than 1 MiB"},
		"a bomb of one layer":     {OCI(t, Image{Layers: slices.Repeat([][]byte{Files{"a": make([]byte, limit/4)}.Tar(t)}, 5)}), "more than 1 MiB"},
		"a bomb of empty files":   {empties.Tar(t), "more than 1 MiB"},
		"a path that leaves":      {Files{"../etc/passwd": nil}.Tar(t), "leads out"},
		"Incus":                   {Files{"./metadata.yaml": nil, "./rootfs/bin/sh": nil}.Tar(t), "tar -C d/rootfs "},
		"a disk":                  {Files{"disk.raw": nil}.Tar(t), "qemu-img convert"},
		"a layout in a folder":    {inDirectory.Tar(t), `tar -C "image" `},
		"a root in a folder":      {Files{"debian/usr/bin/sh": nil, "debian/etc/passwd": nil}.Tar(t), "tar -C d/debian "},
		"docker save before 1.10": {Files{"repositories": nil, "0/layer.tar": nil}.Tar(t), "docker save IMAGE"},
		"foreign programs":        {Files{"bin/sh": s390x, "etc/rc": []byte("#!/bin/sh")}.Tar(t), "programs are for s390"},
	} {
		if _, err := check(t.Context(), test.data); !errors.Is(err, cluster.ErrInvalid) || !strings.Contains(err.Error(), test.says) {
			t.Errorf("%s: %v, want a refusal with %q", name, err, test.says)
		}
	}
}

func TestSparseFileCountsWithItsSize(t *testing.T) {
	require.Command(t, "tar")
	file := filepath.Join(t.TempDir(), "sparse")
	require.NoError(t, os.WriteFile(file, nil, 0o600))
	require.NoError(t, os.Truncate(file, 2*limit))
	data, err := exec.CommandContext(t.Context(), "tar", "--sparse", "-C", filepath.Dir(file), "-cf", "-", "sparse").Output()
	require.NoError(t, err)
	if _, err := check(t.Context(), data); err == nil || !strings.Contains(err.Error(), "more than 1 MiB") {
		t.Errorf("%d bytes: %v", len(data), err)
	}
}

func TestUnusualFileSystemsPass(t *testing.T) {
	self, err := os.Open("/proc/self/exe")
	require.NoError(t, err)
	defer self.Close()
	native, err := io.ReadAll(io.LimitReader(self, 64))
	require.NoError(t, err)
	firmware := append([]byte("\x7fELF\x01\x01\x01"), append(make([]byte, 11), 94, 0)...)
	for name, files := range map[string]Files{
		"one program in a folder": {"app/bin/server": native, "app/etc/conf": nil},
		"only /usr":               {"usr/bin/sh": native},
		"foreign firmware":        {"a/firmware": firmware, "bin/sh": native},
		"a web manifest":          {"manifest.json": []byte(`{"name":"app"}`), "server": native},
		"an initrd":               {"initrd.img": nil, "bin/sh": native},
	} {
		if image, err := check(t.Context(), files.Tar(t)); image != nil || err != nil {
			t.Errorf("%s: %v, %v", name, image, err)
		}
	}
}

func FuzzArchive(f *testing.F) {
	image := Image{Layers: [][]byte{Files{"one": nil}.Tar(f)}, Compression: "zstd"}
	f.Add(OCI(f, image))
	f.Add(Docker(f, image))
	f.Fuzz(func(t *testing.T, data []byte) {
		image, err := check(t.Context(), data)
		if err != nil && !errors.Is(err, cluster.ErrInvalid) {
			t.Errorf("an error without a class: %v", err)
		}
		if err == nil && image != nil {
			require.NoError(t, image.WriteDocker(t.Context(), io.Discard, "ours:1"))
			image.WriteFiles(t.Context(), io.Discard) // it must not panic
		}
	})
}
