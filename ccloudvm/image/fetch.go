package image

import (
	"bufio"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path"
	"strings"
	"syscall"
	"time"

	"github.com/google/renameio/v2"

	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// Source is where a disk image is downloaded from, and how it is known to be the right one.
type Source struct {
	URL string // http, https or file

	// Digest is "sha256:HEX" or "sha512:HEX". Without it the digest is read from SumsURL, a list
	// as sha256sum or sha512sum write it, or a file with one digest; without both, what comes
	// first is what stays, until [Store.Forget] or Refresh.
	Digest  string
	SumsURL string

	// Refresh asks the site for its current image. Otherwise SumsURL is read again only after 14
	// days.
	Refresh bool

	// Opaque stores the content as it is, without inspecting or converting it. It requires Digest.
	Opaque bool
}

// freshFor is how long a cached image is used without asking the site for a newer one, which would
// cost a download and a new set-up.
const freshFor = 14 * 24 * time.Hour

// sumsLimit bounds the wait for a list of digests, so that an unreachable site is noticed soon.
const sumsLimit = 15 * time.Second

// Fetch returns the image at a source, downloading it when the store does not have it. A compressed
// or archived disk is unpacked, VMDK, VDI, VHD and VHDX are converted to qcow2, and the result is
// checked by [Inspect].
func (s *Store) Fetch(ctx context.Context, src Source, report Report) (Image, error) {
	if _, err := parseDigest(src.Digest); src.Digest != "" && err != nil {
		return Image{}, err
	}
	if img, ok := s.usable(src, src.Digest); ok {
		return named(img, src), nil
	}
	u, err := url.Parse(src.URL)
	if err != nil || (u.Scheme != "http" && u.Scheme != "https" && u.Scheme != "file") {
		return Image{}, fmt.Errorf("image %q: want an http, https or file URL", src.URL)
	}
	return s.alone(ctx, "url-"+key(src.URL), report, func(ctx context.Context, all Report) (Image, error) {
		img, err := s.fetch(ctx, src, u, all)
		return named(img, src), err
	})
}

func named(img Image, src Source) Image {
	img.Name = path.Base(src.URL)
	return img
}

// fetch returns the cached image while it is fresh or the site is unreachable, and else the site's.
func (s *Store) fetch(ctx context.Context, src Source, u *url.URL, report Report) (Image, error) {
	if src.Digest != "" {
		return s.fetchCurrent(ctx, src, u, report)
	}
	last := s.indexed(src.URL)
	cached, ok := s.usable(src, last.Digest)
	fresh := src.SumsURL == "" || src.SumsURL == last.SumsURL && time.Since(last.Checked).Abs() < freshFor
	if ok && fresh && !src.Refresh {
		return cached, nil
	}
	if src.Refresh { // a bare URL must not replace a verified image by an unverified one
		src.SumsURL = cmp.Or(src.SumsURL, last.SumsURL)
	}
	img, err := s.fetchCurrent(ctx, src, u, report)
	if ok && errors.Is(err, ErrUnreachable) {
		cached.Why = err.Error()
		return cached, nil
	}
	return img, err
}

// fetchCurrent returns the image that the site has now.
func (s *Store) fetchCurrent(ctx context.Context, src Source, u *url.URL, report Report) (Image, error) {
	want := src.Digest
	if want == "" && src.SumsURL != "" {
		var err error
		if want, err = s.published(ctx, src); err != nil {
			return Image{}, err
		}
	}
	if img, ok := s.usable(src, want); ok {
		return img, s.remember(src, want)
	}
	partial := s.path("partial", key(src.URL))
	if err := s.transfer(ctx, u, partial, report); err != nil {
		return Image{}, s.giveBack(partial, err)
	}
	digest, err := s.adopt(ctx, partial, want, src.Opaque && want != "", report)
	if err != nil {
		return Image{}, fmt.Errorf("%s: %w", src.URL, s.giveBack(partial, err))
	}
	img, ok := s.have(digest)
	if !ok {
		return Image{}, fmt.Errorf("%s: the image disappeared from the cache", src.URL)
	}
	return img, s.remember(src, digest)
}

// giveBack removes a partial download after the disk was full, because others need the space more
// than the next attempt does.
func (s *Store) giveBack(partial string, err error) error {
	if !errors.Is(err, syscall.ENOSPC) && !errors.Is(err, syscall.EDQUOT) {
		return err
	}
	os.Remove(partial)
	os.Remove(partial + ".tag")
	return fmt.Errorf("the disk of %s is full: free some space there (%w)", s.Dir, err)
}

// transfer leaves the whole content of u in the file partial.
func (s *Store) transfer(ctx context.Context, u *url.URL, partial string, report Report) error {
	if u.Scheme == "file" {
		return copyFile(ctx, u.Path, partial)
	}
	return s.download(ctx, u.String(), partial, report)
}

// published reads the digest of a source from its list of digests.
func (s *Store) published(ctx context.Context, src Source) (string, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, sumsLimit, fmt.Errorf("%w: no answer within %v", ErrUnreachable, sumsLimit))
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, src.SumsURL, nil)
	if err != nil {
		return "", err
	}
	resp, err := s.client().Do(req)
	if err != nil {
		return "", unreachable(ctx, err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return "", fmt.Errorf("%w: %s returned %s", ErrUnreachable, src.SumsURL, resp.Status)
	}
	name := path.Base(src.URL)
	digest, others, err := listed(io.LimitReader(resp.Body, 1<<20), name)
	if err != nil {
		return "", unreachable(ctx, err)
	}
	// IMAGE.sha256 is about that image, whatever name stands in it.
	if digest == "" && len(others) == 1 && strings.HasPrefix(path.Base(src.SumsURL), name+".") {
		digest = others[0]
	}
	if digest == "" {
		return "", fmt.Errorf("%w: %s does not list %s", ErrDigest, src.SumsURL, name)
	}
	return digestOf(digest)
}

// sumLine is a line of sha256sum(1), with --tag or without.
var sumLine = lazyregexp.New(`^(?:SHA(?:256|512) \((.+)\) = )?([0-9A-Fa-f]{64}(?:[0-9A-Fa-f]{64})?)(?:\s+[*]?(\S+))?\s*$`)

// listed finds the digest of a file in a list, or returns those of all others.
func listed(list io.Reader, name string) (digest string, others []string, err error) {
	lines := bufio.NewScanner(list)
	for lines.Scan() {
		found := sumLine.FindStringSubmatch(lines.Text())
		if found == nil {
			continue
		}
		digest := strings.ToLower(found[2])
		if path.Base(found[1]+found[3]) == name {
			return digest, nil, nil
		}
		others = append(others, digest)
	}
	return "", others, lines.Err()
}

func (s *Store) client() *http.Client {
	if s.Client != nil {
		return s.Client
	}
	return http.DefaultClient // dials with a limit and takes the proxy from the environment
}

// unreachable distinguishes a site that does not answer from a caller that gave up.
func unreachable(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); cause != nil {
		return cause
	}
	return fmt.Errorf("%w: %w", ErrUnreachable, err)
}

// key names a URL in file names.
func key(u string) string {
	sum := sha256.Sum256([]byte(u))
	return hex.EncodeToString(sum[:12])
}

// indexEntry records the last fetch of a URL.
type indexEntry struct {
	URL    string `json:"url"`
	Digest string `json:"digest"`
	// SumsURL is the list that had the digest at the time Checked.
	SumsURL string    `json:"sums_url,omitempty"`
	Checked time.Time `json:"checked,omitzero"`
}

func (s *Store) remember(src Source, digest string) error {
	return s.index(indexEntry{src.URL, digest, src.SumsURL, time.Now()})
}

func (s *Store) index(e indexEntry) error {
	b, err := json.Marshal(e)
	if err != nil {
		return err
	}
	return renameio.WriteFile(s.path("index", key(e.URL)+".json"), b, 0o644, renameio.WithTempDir(s.path("index")))
}

// indexed returns the entry of a URL, which is empty if it has not been fetched.
func (s *Store) indexed(u string) (e indexEntry) {
	b, err := os.ReadFile(s.path("index", key(u)+".json"))
	if err != nil || json.Unmarshal(b, &e) != nil || e.URL != u {
		return indexEntry{}
	}
	return e
}

// Forget makes the next Fetch of a URL ask the site again.
func (s *Store) Forget(u string) error {
	err := os.Remove(s.path("index", key(u)+".json"))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return err
}
