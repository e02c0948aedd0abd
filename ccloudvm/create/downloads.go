package create

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"time"

	"github.com/gofrs/flock"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/internal/statefile"
)

// downloads is the cache behind the template function download, which guests use during their set-
// up. It listens on the host's loopback, which every process and guest can reach, so its URL
// contains a secret.
type downloads struct {
	dir      string
	listener net.Listener
	server   *http.Server
	token    string
	g        *http.Client
}

func serveDownloads(dir string, g *http.Client) (*downloads, error) {
	listener, err := net.Listen("tcp4", "127.0.0.1:0")
	if err != nil {
		return nil, ccloudvm.HostError("the download cache cannot listen", err)
	}
	d := &downloads{dir: dir, listener: listener, token: rand.Text(), g: g}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /"+d.token, d.get)
	d.server = &http.Server{Handler: mux, ReadHeaderTimeout: 10 * time.Second}
	go d.server.Serve(listener)
	return d, nil
}

// address is where the guest finds the cache.
func (d *downloads) address() string {
	_, port, _ := net.SplitHostPort(d.listener.Addr().String())
	return "http://10.0.2.2:" + port + "/" + d.token
}

func (d *downloads) close() { d.server.Close() }

func (d *downloads) get(w http.ResponseWriter, r *http.Request) {
	u, err := url.Parse(r.FormValue("url"))
	if err != nil || (u.Scheme != "http" && u.Scheme != "https") {
		http.Error(w, "only http and https are downloaded", http.StatusBadRequest)
		return
	}
	path, err := d.fetch(r.Context(), u.String())
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadGateway)
		return
	}
	http.ServeFile(w, r, path)
}

// downloadMeta holds the validators of a cached file.
type downloadMeta struct {
	URL          string `json:"url"`
	ETag         string `json:"etag,omitempty"`
	LastModified string `json:"last_modified,omitempty"`
}

// fetch returns the path of a complete copy of a URL. It uses the cached copy if the server
// confirms it or does not answer. Guests that want the same file share one download.
func (d *downloads) fetch(ctx context.Context, from string) (string, error) {
	if err := os.MkdirAll(d.dir, 0o700); err != nil {
		return "", err
	}
	sum := sha256.Sum256([]byte(from))
	path := filepath.Join(d.dir, hex.EncodeToString(sum[:]))
	waiting, cancel := context.WithTimeout(ctx, 30*time.Minute)
	defer cancel()
	lock := flock.New(path + ".lock")
	if _, err := lock.TryLockContext(waiting, pollEvery); err != nil {
		return "", err
	}
	defer lock.Close()
	var meta downloadMeta
	_, err := os.Stat(path)
	if err == nil {
		meta, err = statefile.ReadJSON[downloadMeta](path + ".json")
	}
	cached := err == nil
	resp, err := d.ask(ctx, from, meta)
	if err != nil {
		if cached {
			return path, nil
		}
		return "", err
	}
	defer resp.Body.Close()
	switch {
	case cached && (resp.StatusCode == http.StatusNotModified || resp.StatusCode >= 500):
		return path, nil
	case resp.StatusCode != http.StatusOK:
		return "", fmt.Errorf("%s answers %s", from, resp.Status)
	}
	return path, store(path, resp)
}

func (d *downloads) ask(ctx context.Context, from string, meta downloadMeta) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, from, nil)
	if err != nil {
		return nil, err
	}
	if meta.ETag != "" {
		req.Header.Set("If-None-Match", meta.ETag)
	} else if meta.LastModified != "" {
		req.Header.Set("If-Modified-Since", meta.LastModified)
	}
	return d.g.Do(req)
}

// store saves a response atomically.
func store(path string, resp *http.Response) error {
	f, err := os.CreateTemp(filepath.Dir(path), ".part-*")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	_, err = io.Copy(f, resp.Body)
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	meta := downloadMeta{resp.Request.URL.String(), resp.Header.Get("ETag"), resp.Header.Get("Last-Modified")}
	if err := statefile.WriteJSON(path+".json", meta, true); err != nil {
		return err
	}
	return os.Rename(f.Name(), path)
}
