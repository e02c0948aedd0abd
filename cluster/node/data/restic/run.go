package restic

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/data/restic/proxy"
	"github.com/ciaocloud/ciao/cluster/node/data/sandbox"
)

// Paths in the sandbox.
const (
	repositoryPath = "/repository"
	cachePath      = "/cache"
)

const (
	memoryMiB  = 4096 // enough for the index of about ten terabytes
	processors = 4    // each costs memory, and is taken from instances
)

// access is what a command does to a repository.
type access int

const (
	reads   access = iota
	creates        // it writes without a lock
	appends        // it takes a shared lock
	removes        // it takes an exclusive lock
)

// command is one invocation of restic.
type command struct {
	args      []string
	access    access
	directory string
	mounts    []sandbox.Mount
	refuse    []string      // system calls
	hostname  string        // see locks.go
	stall     time.Duration // zero is stallLimit
	impatient bool          // fail at the first failed request, without retries
	purgeable bool          // set by run: the repository has reserved the space that a purge needs

	// input writes the standard input. It is called again if a stale lock stopped an attempt.
	input func(context.Context, io.Writer) error
	// output receives the standard output; if it is nil, lines does. If it is a file, the caller
	// reports progress through poll.
	output io.Writer
	// lines takes each line of the standard output, and reports whether it shows progress.
	lines func([]byte) bool
	// problem takes each line of the standard error, and reports whether it has dealt with it.
	problem func([]byte) bool
	// poll is called regularly, and reports whether there was progress. An error ends the command.
	poll func() (bool, error)
	// trouble, if not nil, receives the error of the last failed request, even if restic succeeds.
	trouble *error
}

// Writable checks, without opening the repository, that it is not read-only, and that its directory
// is mounted.
func (r *Repository) Writable(ctx context.Context) error { return r.admit(ctx, appends) }

func (r *Repository) admit(ctx context.Context, wanted access) error {
	if wanted != reads && r.settings.ReadOnly {
		return fmt.Errorf("%w: the repository is read-only; `ciao update repository NAME --take-over` changes that", cluster.ErrConflict)
	}
	if _, err := r.runner.version(ctx); err != nil || r.address.Directory == "" || wanted == creates {
		return err
	}
	return r.onMount(ctx, r.findDirectory)
}

// run runs a command, and removes the stale locks that block it.
func (r *Repository) run(ctx context.Context, c command) error {
	if err := r.admit(ctx, c.access); err != nil {
		return err
	}
	c.purgeable = c.access == appends && r.reserve(ctx)
	began := time.Now()
	for attempts := 1; ; attempts++ {
		err := r.investigate(ctx, r.attemptAndUnlock(ctx, c))
		if errors.Is(err, ErrDamaged) {
			r.runner.caches.clear(r.cache) // the cache may be the damaged part
		}
		if !errors.Is(err, ErrLocked) || c.access < appends || attempts == maxUnlocks {
			return err
		}
		if err := r.removeStaleLocks(ctx, c.access, began); err != nil {
			return err
		}
	}
}

// killed marks the error of a run that could not remove its lock.
type killed struct{ error }

func (k killed) Unwrap() error { return k.error }

// attempt runs restic once.
func (r *Repository) attempt(ctx context.Context, c command) error {
	cache, release, err := r.runner.caches.use(r.cache)
	if err != nil {
		return err
	}
	defer release()
	var helpers sync.WaitGroup
	defer helpers.Wait()
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	dog := newWatchdog(r.runner.scaled(cmp.Or(c.stall, stallLimit)), r.runner.now())
	report := &diagnosis{repository: r, command: c, stop: stop, dog: dog, seen: map[*symptom]error{}}

	program := r.program(c, cache)
	program.Stdout = &lineWriter{take: func(line []byte) { dog.advance(c.lines != nil && c.lines(line)) }}
	if file, ok := c.output.(*os.File); ok {
		program.Stdout = file
	} else if c.output != nil {
		program.Stdout = writerFunc(func(data []byte) (int, error) {
			n, err := c.output.Write(data)
			if dog.advance(true); err != nil {
				stop(err)
			}
			return n, err
		})
	}
	program.Stderr = &lineWriter{take: func(line []byte) {
		if c.problem == nil || !c.problem(line) {
			report.take(line)
		}
	}}
	way := &proxy.Proxy{Network: r.runner.config.Network, Address: r.address, Trusted: r.settings.Trusted, Machines: r.settings.Machines, Failed: report.unconnected}
	if r.address.Directory == "" {
		if err := r.connect(&program, way); err != nil {
			return err
		}
	}
	if c.input != nil {
		input, err := feed(ctx, c.input, stop, &helpers)
		if err != nil {
			return err
		}
		defer input.Close()
		program.Stdin = input
	}
	helpers.Go(func() { stop(r.watch(ctx, c, dog, way, report)) })
	err = r.runner.config.Sandbox.Run(ctx, program)
	if c.trouble != nil {
		*c.trouble = report.trouble()
	}
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return killed{context.Cause(ctx)}
	}
	return report.explain(err)
}

func (r *Repository) program(c command, cache string) sandbox.Command {
	program := sandbox.Command{
		Args: slices.Concat([]string{"restic", "--cache-dir", cachePath}, c.args),
		Environment: []string{
			"RESTIC_PASSWORD=" + r.settings.Access.Password,
			"RESTIC_PROGRESS_FPS=2",
			fmt.Sprint("GOMAXPROCS=", min(runtime.NumCPU(), processors)),
		},
		Directory: c.directory,
		Mounts:    append(slices.Clone(c.mounts), sandbox.Mount{Source: cache, Target: cachePath, Writable: true}),
		MemoryMiB: memoryMiB,
		Hostname:  c.hostname,
		Refuse:    c.refuse,
	}
	if c.access == reads {
		program.Args = slices.Insert(program.Args, 1, "--no-lock")
	}
	if r.address.Directory != "" {
		program.Environment = append(program.Environment, "RESTIC_REPOSITORY="+repositoryPath)
		program.Mounts = append(program.Mounts, sandbox.Mount{Source: r.address.Directory, Target: repositoryPath, Writable: c.access != reads})
	}
	return program
}

// connect routes a program to the S3 server through the proxy.
func (r *Repository) connect(program *sandbox.Command, way *proxy.Proxy) (err error) {
	access, seen := r.settings.Access, r.address
	if seen.Loopback() { // Go bypasses proxies for such a host, so restic gets the proxy's port instead
		seen.Port = netip.MustParseAddrPort(sandbox.Loopback).Port()
	}
	program.Serve = way.Serve
	program.Args = slices.Insert(program.Args, 1, "--option", "s3.retries=3") // restic reports only its own retries, not its library's
	program.Environment = append(program.Environment, "RESTIC_REPOSITORY="+seen.String(),
		"HTTPS_PROXY=http://"+sandbox.Loopback, "HTTP_PROXY=http://"+sandbox.Loopback,
		"AWS_ACCESS_KEY_ID="+access.AccessKeyID, "AWS_SECRET_ACCESS_KEY="+access.SecretAccessKey,
		"AWS_SESSION_TOKEN="+access.SessionToken, "AWS_DEFAULT_REGION="+access.Region)
	// The sandbox can write only to the folder "restic" of the cache, so it cannot replace these
	// files.
	provide := func(target, content string) error {
		source := filepath.Join(r.runner.caches.directory, r.cache, filepath.Base(target)+"-"+digest(content, 8))
		program.Mounts = append(program.Mounts, sandbox.Mount{Source: source, Target: target})
		return r.runner.caches.provide(source, content)
	}
	if access.CA != "" {
		// Unlike --cacert, this keeps the system's CA certificates trusted.
		program.Environment = append(program.Environment, "SSL_CERT_FILE=/etc/repository.pem")
		err = provide("/etc/repository.pem", access.CA)
	}
	if err == nil && seen.Host == "localhost" {
		err = provide("/etc/hosts", "127.0.0.1 localhost\n")
	}
	return err
}

// feed returns a pipe that a function fills. If the function fails, the pipe stays open until
// restic is killed, because restic would save a truncated stream as a success.
func feed(ctx context.Context, write func(context.Context, io.Writer) error, stop func(error), helpers *sync.WaitGroup) (*os.File, error) {
	output, input, err := widePipe()
	if err != nil {
		return nil, err
	}
	helpers.Go(func() {
		if err := write(ctx, input); err != nil {
			stop(err)
			awaitReaders(input)
		}
		input.Close()
	})
	return output, nil
}

func widePipe() (output, input *os.File, err error) {
	if output, input, err = os.Pipe(); err == nil {
		_, _ = unix.FcntlInt(output.Fd(), unix.F_SETPIPE_SZ, 1<<20) // only saves context switches
	}
	return output, input, err
}

// awaitReaders returns when a pipe has no reader left.
func awaitReaders(pipe *os.File) {
	for {
		if _, err := unix.Poll([]unix.PollFd{{Fd: int32(pipe.Fd())}}, int(time.Minute.Milliseconds())); !errors.Is(err, unix.EINTR) {
			return
		}
	}
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(data []byte) (int, error) { return f(data) }

const maxLine = 64 << 10

// lineWriter passes on lines, cut to maxLine bytes.
type lineWriter struct {
	take    func([]byte)
	pending []byte
}

func (w *lineWriter) Write(data []byte) (int, error) {
	for piece := range bytes.Lines(data) {
		w.pending = append(w.pending, piece[:min(len(piece), maxLine-len(w.pending))]...)
		if bytes.HasSuffix(piece, []byte("\n")) {
			w.take(bytes.TrimSpace(w.pending))
			w.pending = w.pending[:0]
		}
	}
	return len(data), nil
}

// limited returns a writer that fails with tooMuch rather than pass on more than limit bytes.
func limited(w io.Writer, limit int64, tooMuch error) io.Writer {
	return writerFunc(func(data []byte) (int, error) {
		if limit -= int64(len(data)); limit < 0 {
			return 0, tooMuch
		}
		return w.Write(data)
	})
}

// read runs a command that reads, and returns its output.
func (r *Repository) read(ctx context.Context, c command, limitMiB int64) ([]byte, error) {
	var output bytes.Buffer
	tooMuch := fmt.Errorf("%w: `restic %s` prints more than %d MiB; use a new repository", cluster.ErrTooLarge, c.args[0], limitMiB)
	c.output = limited(&output, limitMiB<<20, tooMuch)
	err := r.run(ctx, c)
	return output.Bytes(), err
}
