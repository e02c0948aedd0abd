package cache

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/disks"
	"github.com/ciaocloud/ciao/ccloudvm/image"
	"github.com/ciaocloud/ciao/ccloudvm/layer"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/internal/require"
)

var (
	setUpName   = strings.Repeat("a", 32) + "-00000001"
	installName = strings.Repeat("b", 32) + "-00000002"
)

func newHome(t *testing.T) Importer {
	require.QEMU(t)
	dir := t.TempDir()
	images, err := image.Open(filepath.Join(dir, "images"))
	require.NoError(t, err)
	return Importer{Disks: disks.Store{Layout: state.Layout{State: filepath.Join(dir, "state")}}, Images: images, Repository: layer.Repository{ID: dir, Origin: "origin"}}
}

func shell(t *testing.T, script string, args ...string) {
	t.Helper()
	if out, err := exec.Command("sh", append([]string{"-ec", script, "sh"}, args...)...).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", script, err, out)
	}
}

// exported returns the archive of a downloaded image, a set-up and an install, each of which has
// written one byte.
func exported(t *testing.T, change func(install *layer.Layer)) ([]byte, Result) {
	home, download := newHome(t), filepath.Join(t.TempDir(), "disk")
	shell(t, `qemu-img create -f qcow2 "$1" 4M; qemu-io -c 'write -P 1 1M 1' "$1"`, download)
	img, err := home.Images.Fetch(t.Context(), image.Source{URL: "file://" + download}, nil)
	require.NoError(t, err)
	bases, store := home.Disks.Layout.Bases(), home.Disks.Layout.Layers()
	require.NoError(t, os.MkdirAll(bases.Dir, 0o700))
	kept, err := bases.Keep(t.Context(), img)
	require.NoError(t, err)
	setUp := layer.Layer{Version: layer.Version, Name: setUpName, Key: "key", Ready: true, Image: img, Memory: &layer.Memory{Machine: "q35", Bytes: 3}}
	install := layer.Layer{Version: layer.Version, Name: installName, Ready: true, Image: img, Below: setUpName, Install: &layer.Install{Repository: home.Repository}}
	install.Serve("app\n")
	change(&install)
	shell(t, `mkdir -p "$2" "$3"; printf RAM > "$2/memory"
qemu-img create -f qcow2 -F qcow2 -b "$1" "$2/disk.qcow2"; qemu-io -c 'write -P 2 2M 1' "$2/disk.qcow2"
qemu-img create -f qcow2 -F qcow2 -b "$2/disk.qcow2" "$3/disk.qcow2"; qemu-io -c 'write -P 3 3M 1' "$3/disk.qcow2"`,
		bases.Image(kept.ID, img).Disk, store.Path(setUpName), store.Path(installName))
	require.NoError(t, errors.Join(store.Save(&setUp), store.Save(&install)))
	export, err := Prepare(t.Context(), home.Disks, home.Images, []Consumer{{Name: "app\n"}})
	require.NoError(t, err)
	defer export.Close()
	require.NoError(t, os.RemoveAll(home.Disks.Layout.State)) // as a prune would
	var archive bytes.Buffer
	require.NoError(t, export.Write(t.Context(), &archive))
	return archive.Bytes(), export.Result
}

func TestRoundTrip(t *testing.T) {
	archive, _ := exported(t, func(*layer.Layer) {})
	home := newHome(t)
	for range 2 {
		_, err := home.Import(t.Context(), bytes.NewReader(archive))
		require.NoError(t, err)
	}
	images, err := home.Images.List()
	require.NoError(t, err)
	bases, store := home.Disks.Layout.Bases(), home.Disks.Layout.Layers()
	require.NoError(t, os.MkdirAll(bases.Dir, 0o700))
	_, err = bases.Keep(t.Context(), images[0].Image)
	require.NoError(t, err)
	layers := store.Usable()
	setUp := layer.Choose(layers, "key", "", 0)
	install := layer.Install{Repository: home.Repository}.Choose(layers, setUp, "", 0)
	if len(store.List()) != 2 || setUp.Memory == nil || install == nil {
		t.Fatalf("the layers are %+v", store.List())
	}
	shell(t, `for n in 1 2 3; do qemu-io -r -c "read -P $n ${n}M 1" "$1"; done`, store.Path(install.Name, layer.DiskFile))
}

func TestDependenciesStayWithTheirOwners(t *testing.T) {
	for name, change := range map[string]func(*layer.Layer){
		"secret": func(l *layer.Layer) { l.Private = "the value of TOKEN" },
		"inputs": func(l *layer.Layer) { l.Inputs = []layer.Input{{Path: "/src"}} },
		"origin": func(l *layer.Layer) { l.Install.Origin = "another" },
	} {
		archive, said := exported(t, change)
		home := newHome(t)
		result, err := home.Import(t.Context(), bytes.NewReader(archive))
		if left := home.Disks.Layout.Layers().List(); err != nil || len(left) != 1 || len(said.Notes)+len(result.Notes) != 1 {
			t.Errorf("%s: %v; the layers are %+v, and the notes %q and %q", name, err, left, said.Notes, result.Notes)
		}
	}
}

type member struct {
	*tar.Header
	data []byte
}

// repack returns an archive with a valid checksum and changed contents.
func repack(t *testing.T, archive []byte, change func(*manifest, *[]member)) []byte {
	decoder := decompress(bytes.NewReader(archive))
	defer decoder.Close()
	entries, m, err := open(decoder)
	require.NoError(t, err)
	var members []member
	for header, err := entries.Next(); err == nil; header, err = entries.Next() {
		data, _ := io.ReadAll(entries)
		members = append(members, member{header, data})
	}
	change(&m, &members)
	text, _ := json.Marshal(m)
	var out bytes.Buffer
	encoder, _ := zstd.NewWriter(&out)
	packer := tar.NewWriter(encoder)
	for _, one := range append([]member{{&tar.Header{Name: manifestName}, text}}, members...) {
		one.Size = int64(len(one.data))
		require.NoError(t, packer.WriteHeader(one.Header))
		packer.Write(one.data)
	}
	require.NoError(t, errors.Join(packer.Close(), encoder.Close()))
	return out.Bytes()
}

func TestBadArchivesImportNothing(t *testing.T) {
	good, _ := exported(t, func(*layer.Layer) {})
	disk := func(options string) []byte {
		path := filepath.Join(t.TempDir(), "disk")
		shell(t, `cd "${1%/*}"; qemu-img create -u -f qcow2 `+options+` "$1" 4M`, path)
		data, err := os.ReadFile(path)
		require.NoError(t, err)
		return data
	}
	bad := map[string][]byte{"empty": nil, "text": []byte("version: 1\n"), "appended": append(slices.Clone(good), good...)}
	for _, size := range []int{3, 40, len(good) / 2, len(good) - 5, len(good) - 1} {
		flipped := slices.Clone(good)
		flipped[size] ^= 0x10
		bad[fmt.Sprint("cut at ", size)], bad[fmt.Sprint("flipped at ", size)] = good[:size], flipped
	}
	for name, change := range map[string]func(*manifest, *[]member){
		"newer":           func(m *manifest, _ *[]member) { m.Version++ },
		"layer's name":    func(m *manifest, _ *[]member) { m.Layers[1].Name = "../../escaped" },
		"layer below":     func(m *manifest, _ *[]member) { m.Layers[1].Layer.Below = "../instances/vm" },
		"base":            func(m *manifest, _ *[]member) { m.Layers[0].Base = "../instances/vm" },
		"backing format":  func(m *manifest, _ *[]member) { m.Layers[0].Layer.Image.Format = "vmdk" },
		"machine options": func(m *manifest, _ *[]member) { m.Layers[0].Layer.Memory.Machine = "q35,firmware=/etc/passwd" },
		"kernel":          func(m *manifest, _ *[]member) { m.Images[0].Image.Kernel = "/etc/passwd" },
		"image's digest":  func(m *manifest, _ *[]member) { m.Images[0].Image.Digest = "sha256:" + strings.Repeat("0", 64) },
		"image's name": func(m *manifest, _ *[]member) {
			m.Images[0].Image.Origin, m.Images[0].Image.Digest = image.Built, "recipe:../x"
		},
		"image's backing": func(m *manifest, files *[]member) {
			m.Images[0].Image.Origin, (*files)[0].data = image.Built, disk("-F raw -b /etc/passwd")
			m.Images[0].Image.Digest = "recipe:" + strings.Repeat("0", 32)
		},
		"layer's backing": func(_ *manifest, files *[]member) { (*files)[3].data = disk("-F raw -b /etc/passwd") },
		"data file": func(_ *manifest, files *[]member) {
			(*files)[3].data = disk("-o data_file=data -F qcow2 -b /layers/" + setUpName + "/disk.qcow2")
		},
		"link": func(_ *manifest, files *[]member) {
			(*files)[2] = member{Header: &tar.Header{Name: (*files)[2].Name, Typeflag: tar.TypeSymlink, Linkname: "/etc/passwd"}}
		},
		"extra file": func(_ *manifest, files *[]member) {
			*files = append(*files, member{Header: &tar.Header{Name: "../escaped"}})
		},
		"missing file": func(_ *manifest, files *[]member) { *files = (*files)[:3] },
	} {
		bad[name] = repack(t, good, change)
	}
	for name, archive := range bad {
		home := newHome(t)
		if _, err := home.Import(t.Context(), bytes.NewReader(archive)); !errors.Is(err, ccloudvm.ErrInvalid) {
			t.Errorf("%s: %v", name, err)
		}
		filepath.WalkDir(filepath.Dir(home.Images.Dir), func(path string, entry fs.DirEntry, _ error) error {
			if !entry.IsDir() {
				t.Errorf("%s has left %s", name, path)
			}
			return nil
		})
	}
	_, err := newHome(t).Import(t.Context(), bytes.NewReader(repack(t, good, func(*manifest, *[]member) {})))
	require.NoError(t, err)
}
