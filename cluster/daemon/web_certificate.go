package daemon

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net/url"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/internal/wait"
)

// webCertificate is the web UI's certificate. Its files stay open, so that it can be overwritten
// even where the daemon, no longer root, may not open them.
type webCertificate struct {
	files  []*os.File // certificate and key
	open   func(name string) (*os.File, error)
	logger *slog.Logger

	mu      sync.Mutex
	pair    *tls.Certificate // the last usable one
	text    []byte           // of the files, as last read
	denied  bool             // a file could not be opened again
	problem error            // why text is unusable
}

func openWebCertificate(settings config.Web, logger *slog.Logger) (*webCertificate, error) {
	c := &webCertificate{open: os.Open, logger: logger}
	for _, name := range []string{settings.Certificate, settings.Key} {
		file, err := os.Open(name)
		if err != nil {
			c.close()
			return nil, fmt.Errorf("%w; check web.certificate and web.key", err)
		}
		c.files = append(c.files, file)
	}
	if c.reload(); c.pair == nil {
		c.close()
		return nil, fmt.Errorf("%w: web.certificate and web.key are not a PEM certificate and its key: %w", cluster.ErrInvalid, c.problem)
	}
	if u, err := url.Parse(settings.URL); err == nil && len(settings.Proxies) == 0 && c.pair.Leaf.VerifyHostname(u.Hostname()) != nil {
		logger.Warn("browsers will refuse web.certificate, which is not valid for the host of web.url", "host", u.Hostname())
	}
	if time.Now().After(c.pair.Leaf.NotAfter) {
		logger.Warn("web.certificate has expired", "expired", c.pair.Leaf.NotAfter)
	}
	return c, nil
}

func (c *webCertificate) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, file := range c.files {
		_ = file.Close() // it was only read
	}
}

// get implements tls.Config.GetCertificate.
func (c *webCertificate) get(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.reload()
	return c.pair, nil
}

// reload adopts changed files. It keeps the previous pair while they do not match.
func (c *webCertificate) reload() {
	c.denied = false
	certificate, key := c.read(0), c.read(1)
	text := slices.Concat(certificate, key)
	if c.pair != nil && bytes.Equal(text, c.text) {
		return
	}
	pair, err := tls.X509KeyPair(certificate, key)
	c.text, c.problem = text, err
	if err == nil {
		c.pair = &pair
		c.logger.Info("loaded web.certificate", "expires", pair.Leaf.NotAfter)
	} else if c.pair != nil {
		c.logger.Warn("cannot load the changed web.certificate and web.key; restart the daemon if only root can read them", "error", err)
	}
}

// read returns the content of file i. It opens the file's path again if it may.
func (c *webCertificate) read(i int) []byte {
	present, err := c.open(c.files[i].Name())
	if c.denied = c.denied || errors.Is(err, fs.ErrPermission); err == nil {
		_ = c.files[i].Close() // it was only read
		c.files[i] = present
	}
	data, _ := io.ReadAll(io.NewSectionReader(c.files[i], 0, config.MaxFile)) // a partial file does not parse
	return data
}

// restartToRenew ends the daemon when its files may have been replaced by some that only root can
// read. The supervisor then starts it again as root. That is so if only one of them has changed,
// and now and then in the last third of the certificate's life.
func (c *webCertificate) restartToRenew(ctx context.Context) error {
	began := time.Now()
	for mismatched := false; wait.Sleep(ctx, time.Minute) == nil; {
		c.mu.Lock()
		c.reload()
		restart := c.denied && (mismatched && c.problem != nil || c.dueForRestart(began))
		mismatched = c.problem != nil
		c.mu.Unlock()
		if restart {
			c.logger.Info("restarting to read web.certificate and web.key as root")
			break
		}
	}
	return nil
}

func (c *webCertificate) dueForRestart(started time.Time) bool {
	life := c.pair.Leaf.NotAfter.Sub(c.pair.Leaf.NotBefore)
	return time.Until(c.pair.Leaf.NotAfter) < life/3 && time.Since(started) > life/30
}

// readSmall reads a file of at most config.MaxFile bytes.
func readSmall(name string) ([]byte, error) {
	file, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	return io.ReadAll(io.LimitReader(file, config.MaxFile))
}
