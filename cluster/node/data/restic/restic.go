// Package restic runs restic 0.14 or newer in a sandbox. A watchdog stops any command that makes no
// progress. A failure is one error with its cause and remedy, and without secrets. Locks of killed
// runs are removed, and those of live ones respected. Commands that only read take no lock, so they
// work on a full or read-only repository. The result of each change is checked, and damage is
// reported only with evidence. Start reading at [Runner.Open].
package restic

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/outbound"
	"github.com/ciaocloud/ciao/cluster/internal/repoaddress"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/cluster/node/data/sandbox"
	"github.com/ciaocloud/ciao/internal/wait"
)

// Config configures a runner. Sandbox and Directory are required.
type Config struct {
	Sandbox   *sandbox.Sandbox
	Directory string // for caches; no other runner may use it at the same time
	Network   outbound.Network
	TimeScale float64 // multiplies every deadline; default 1
}

// Runner runs restic on one machine.
type Runner struct {
	config Config
	minor  atomic.Int64 // of restic's version; 0 until it is known
	// machine identifies the runner in locks, also after a restart.
	machine func() string
	running sync.Map // the host names of the runs in progress
	caches  caches

	// Tests replace the clock.
	now   func() time.Time
	sleep func(context.Context, time.Duration) error
}

// New returns a runner. It touches neither the disk nor restic.
func New(config Config) *Runner {
	config.TimeScale = cmp.Or(config.TimeScale, 1)
	return &Runner{
		config:  config,
		machine: sync.OnceValue(func() string { return identify(config.Directory) }),
		caches:  caches{directory: filepath.Join(config.Directory, "cache"), users: map[string]int{}},
		now:     time.Now,
		sleep:   wait.Sleep,
	}
}

// Available returns an error unless the machine has restic and the sandbox's programs.
func Available() error { return sandbox.Available("restic") }

func (r *Runner) scaled(d time.Duration) time.Duration {
	return time.Duration(float64(d) * r.config.TimeScale)
}

// version returns the minor number of restic's version.
func (r *Runner) version(ctx context.Context) (int64, error) {
	if minor := r.minor.Load(); minor != 0 {
		return minor, nil
	}
	ctx, cancel := context.WithTimeout(ctx, r.scaled(stallLimit)+time.Minute)
	defer cancel()
	var output strings.Builder
	if err := r.config.Sandbox.Run(ctx, sandbox.Command{Args: []string{"restic", "version"}, Stdout: &output}); err != nil {
		return 0, fmt.Errorf("run restic: %w", err)
	}
	var major, minor int64
	if _, err := fmt.Sscanf(output.String(), "restic %d.%d", &major, &minor); err != nil || major == 0 && minor < 14 {
		return 0, fmt.Errorf("%w: backups need restic 0.14 or newer, and this machine has %.40q; upgrade it", cluster.ErrInvalid, output.String())
	}
	r.minor.Store(major*1000 + minor)
	return r.minor.Load(), nil
}

// Repository is a tenant's access to a repository. It holds no resources.
type Repository struct {
	runner   *Runner
	settings task.Repository
	address  repoaddress.Address
	cache    string // the name of its cache, which no other tenant shares
}

// Open checks a repository's settings. It does not contact the repository.
func (r *Runner) Open(tenant string, settings task.Repository) (*Repository, error) {
	parsed, err := repoaddress.Parse(settings.Address, settings.Trusted)
	access := settings.Access
	switch {
	case err != nil:
		return nil, err
	case access.Password == "":
		return nil, fmt.Errorf("%w: the repository needs a password", cluster.ErrInvalid)
	case parsed.Directory == "" && (access.AccessKeyID == "" || access.SecretAccessKey == ""):
		return nil, fmt.Errorf("%w: the repository needs the S3 credentials AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY", cluster.ErrInvalid)
	case strings.ContainsRune(access.Password+access.AccessKeyID+access.SecretAccessKey+access.SessionToken+access.Region, 0):
		return nil, fmt.Errorf("%w: the repository's password or credentials contain a NUL byte; use text", cluster.ErrInvalid)
	case access.CA != "" && !x509.NewCertPool().AppendCertsFromPEM([]byte(access.CA)):
		return nil, fmt.Errorf("%w: the repository's CA is not a certificate in PEM format", cluster.ErrInvalid)
	}
	return &Repository{r, settings, parsed, digest(tenant+"\x00"+parsed.String(), 16)}, nil
}

func digest(text string, bytes int) string {
	sum := sha256.Sum256([]byte(text))
	return fmt.Sprintf("%x", sum[:bytes])
}

// Ping checks that the repository exists, and that the password opens it.
func (r *Repository) Ping(ctx context.Context) error {
	return r.run(ctx, command{args: []string{"cat", "config"}, stall: pingLimit})
}

// Init creates the repository. If one exists, Init checks the password instead. For a directory,
// the parent must exist.
func (r *Repository) Init(ctx context.Context) (created bool, err error) {
	if err := r.Ping(ctx); !errors.Is(err, ErrNoRepository) || r.settings.ReadOnly {
		return false, err
	}
	if r.address.Directory != "" {
		if err := r.onMount(ctx, r.makeDirectory); err != nil {
			return false, err
		}
	}
	err = r.run(ctx, command{args: []string{"init"}, access: creates, stall: pingLimit})
	if err == nil {
		err = r.Ping(ctx)
	}
	return err == nil, err
}

func (r *Repository) makeDirectory() error {
	directory := r.address.Directory
	switch err := os.Mkdir(directory, 0o700); {
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("%w: the directory %s does not exist on the node; mount or create it on all nodes", ErrNoRepository, filepath.Dir(directory))
	case err != nil && !errors.Is(err, fs.ErrExist):
		return fmt.Errorf("%w: cannot create the repository: %w", cluster.ErrInvalid, err)
	}
	// With a second key, restic could no longer tell which one opens the repository.
	if keys, _ := os.ReadDir(filepath.Join(directory, "keys")); len(keys) > 0 {
		return fmt.Errorf("%w: %s has keys, but no file config; put that file back, or choose an empty directory", ErrDamaged, directory)
	}
	return nil
}

// findDirectory checks that a directory holds a repository.
func (r *Repository) findDirectory() error {
	switch _, err := os.Stat(filepath.Join(r.address.Directory, "config")); {
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("%w: %s holds none on the node; check that it is mounted on all nodes", ErrNoRepository, r.address.Directory)
	case err != nil:
		return fmt.Errorf("%w: cannot open the repository: %w; check its mount on the node", cluster.ErrInvalid, err)
	}
	return nil
}

// onMount calls f, but does not wait forever for a network file system whose server is down.
func (r *Repository) onMount(ctx context.Context, f func() error) error {
	result := make(chan error, 1)
	go func() { result <- f() }()
	limit := max(r.runner.scaled(pingLimit), pingLimit)
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(limit):
		return fmt.Errorf("%w: %s has not answered for %s; check its mount on the node", ErrStalled, r.address.Directory, limit)
	}
}
