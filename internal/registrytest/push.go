package registrytest

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/internal/require"
)

const manifestType = "application/vnd.docker.distribution.manifest.v2+json"

// Image is an image in a Registry.
type Image struct {
	Reference string // HOST/REPOSITORY:TAG
	Digest    string // of its manifest
	ID        string // digest of its configuration
}

// PushArchive stores the first image of a file that `docker save` wrote, as REPOSITORY:TAG.
func (r *Registry) PushArchive(t testing.TB, name, archive string) Image {
	t.Helper()
	file, err := os.Open(archive)
	require.NoError(t, err)
	defer file.Close()
	files := map[string][]byte{}
	for entries := tar.NewReader(file); ; {
		header, err := entries.Next()
		if err == io.EOF {
			break
		}
		require.NoError(t, err)
		files[path.Clean(header.Name)], err = io.ReadAll(entries)
		require.NoError(t, err)
	}
	var images []struct {
		Config string
		Layers []string
	}
	require.NoError(t, json.Unmarshal(files["manifest.json"], &images))
	var layers [][]byte
	for _, layer := range images[0].Layers {
		layers = append(layers, files[layer])
	}
	return r.Push(t, name, files[images[0].Config], layers...)
}

// Push stores an image as REPOSITORY:TAG, from its configuration and its layers as tar archives.
// No Docker Engine takes part, so none has the image afterwards.
func (r *Registry) Push(t testing.TB, name string, config []byte, layers ...[]byte) Image {
	t.Helper()
	repository, tag, _ := strings.Cut(name, ":")
	base := "http://" + r.Host + "/v2/" + repository
	upload := func(mediaType string, blob []byte) map[string]any {
		place := call(t, http.MethodPost, base+"/blobs/uploads/", "", nil).Get("Location")
		call(t, http.MethodPut, place+"&digest="+Digest(blob), "application/octet-stream", blob)
		return map[string]any{"mediaType": mediaType, "size": len(blob), "digest": Digest(blob)}
	}
	var described []any
	for _, layer := range layers {
		described = append(described, upload("application/vnd.docker.image.rootfs.diff.tar.gzip", gzipped(layer)))
	}
	manifest, err := json.Marshal(map[string]any{
		"schemaVersion": 2, "mediaType": manifestType, "layers": described,
		"config": upload("application/vnd.docker.container.image.v1+json", config),
	})
	require.NoError(t, err)
	call(t, http.MethodPut, base+"/manifests/"+tag, manifestType, manifest)
	return Image{Reference: r.Host + "/" + name, Digest: Digest(manifest), ID: Digest(config)}
}

// Digest returns the digest of a blob, as sha256:HEX.
func Digest(blob []byte) string { return fmt.Sprintf("sha256:%x", sha256.Sum256(blob)) }

// gzipped adds gzip's framing only, because compression would take most of a test's time.
func gzipped(layer []byte) []byte {
	if bytes.HasPrefix(layer, []byte{0x1f, 0x8b}) {
		return layer
	}
	var packed bytes.Buffer
	w, _ := gzip.NewWriterLevel(&packed, gzip.NoCompression) // the level is valid
	w.Write(layer)
	w.Close()
	return packed.Bytes()
}

func call(t testing.TB, method, address, contentType string, body []byte) http.Header {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), method, address, bytes.NewReader(body))
	require.NoError(t, err)
	request.SetBasicAuth(User, Password)
	request.Header.Set("Content-Type", contentType)
	response, err := http.DefaultClient.Do(request)
	require.NoError(t, err)
	defer response.Body.Close()
	if said, _ := io.ReadAll(response.Body); response.StatusCode/100 != 2 {
		t.Fatalf("%s %s: %s: %s", method, address, response.Status, said)
	}
	return response.Header
}
