package dhcp

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/pidfd"
)

// Server runs one dnsmasq.
type Server struct {
	directory string
	inside    func(func() error) error
	log       *slog.Logger

	mu      sync.Mutex
	wanted  *Subnet
	link    int // index of the link
	process *process
	changed chan struct{} // signals that process has changed
}

// startLimit is how long dnsmasq may take to start. restartPause keeps one that cannot start from
// using up the processor.
const (
	startLimit   = 10 * time.Second
	restartPause = time.Second
)

// NewServer keeps dnsmasq's files in directory. inside runs a function in dnsmasq's namespace.
func NewServer(directory string, inside func(func() error) error, log *slog.Logger) *Server {
	return &Server{directory: directory, inside: inside, log: log, changed: make(chan struct{}, 1)}
}

// Apply makes dnsmasq serve wanted, on the link with the index. It starts dnsmasq, or makes it read
// its files again, if necessary. One that is bound to an earlier link of the name is replaced.
func (s *Server) Apply(ctx context.Context, wanted Subnet, link int) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.wanted, s.link = &wanted, link
	return s.apply(ctx)
}

func (s *Server) apply(ctx context.Context) error {
	if err := os.MkdirAll(s.directory, 0o755); err != nil {
		return fmt.Errorf("make dnsmasq's directory: %w: %w", cluster.ErrUnavailable, err)
	}
	settings, err := renderConfig(s.directory, *s.wanted)
	if err != nil {
		return fmt.Errorf("configure dnsmasq: %w: %w", cluster.ErrInvalid, err)
	}
	changed, err := s.write(configFile, settings)
	if err != nil {
		return err
	}
	moved, err := s.write(linkFile, strconv.Itoa(s.link))
	if err != nil {
		return err
	}
	gone := s.departed()
	reload, err := s.writeTables()
	if err != nil {
		return err
	}
	s.find()
	if s.process != nil && (changed || moved || s.process.Ended()) {
		if err := s.end(ctx); err != nil {
			return err
		}
	}
	if s.process == nil {
		return s.start(ctx)
	}
	if !reload {
		return nil
	}
	if err := s.process.Signal(unix.SIGHUP); err != nil {
		return fmt.Errorf("make dnsmasq read its new hosts: %w", err)
	}
	return s.release(gone)
}

// writeTables writes the files that dnsmasq can read again.
func (s *Server) writeTables() (changed bool, err error) {
	files := map[string]string{hostsFile: renderHosts(s.wanted.Hosts), namesFile: renderNames(*s.wanted)}
	if _, err := os.Stat(filepath.Join(s.directory, serversFile)); err != nil || s.wanted.Servers != nil {
		files[serversFile] = renderServers(s.wanted.Servers)
	}
	for name, text := range files {
		written, err := s.write(name, text)
		if err != nil {
			return changed, err
		}
		changed = changed || written
	}
	return changed, nil
}

// write replaces a file if its text has changed.
func (s *Server) write(name, text string) (changed bool, err error) {
	path := filepath.Join(s.directory, name)
	if have, err := os.ReadFile(path); err == nil && string(have) == text {
		return false, nil
	}
	err = os.WriteFile(path+".new", []byte(text), 0o644)
	if err == nil {
		err = os.Rename(path+".new", path)
	}
	if err != nil {
		return false, fmt.Errorf("write dnsmasq's %s: %w: %w", name, cluster.ErrUnavailable, err)
	}
	return true, nil
}

// arguments are unique to the directory, so that a later process recognises its dnsmasq.
func (s *Server) arguments() []string {
	return []string{"dnsmasq", "--keep-in-foreground", "--log-facility=-",
		"--conf-file=" + filepath.Join(s.directory, configFile), "--pid-file=" + filepath.Join(s.directory, pidFile)}
}

// find takes over the dnsmasq that an earlier process left, if there is one.
func (s *Server) find() {
	if s.process != nil {
		return
	}
	pid, err := readPid(filepath.Join(s.directory, pidFile))
	if err != nil {
		return
	}
	found, err := openProcess(pid)
	if err != nil {
		return
	}
	if !found.is(s.arguments(), s.namespace()) {
		found.Close()
		return
	}
	s.log.Info("took over the running dnsmasq", "pid", pid)
	s.hold(found)
}

func (s *Server) hold(p *process) {
	s.process = p
	select {
	case s.changed <- struct{}{}:
	default:
	}
}

// namespace is the kernel's name for the namespace.
func (s *Server) namespace() (name string) {
	s.inside(func() (err error) {
		name, err = os.Readlink("/proc/thread-self/ns/net")
		return err
	})
	return name
}

// start runs dnsmasq and waits until its pid file shows that it serves.
func (s *Server) start(ctx context.Context) error {
	path := filepath.Join(s.directory, pidFile)
	if err := os.RemoveAll(path); err != nil {
		return fmt.Errorf("remove dnsmasq's old pid file: %w", err)
	}
	out, err := os.OpenFile(filepath.Join(s.directory, logFile), os.O_CREATE|os.O_WRONLY|os.O_TRUNC|os.O_APPEND, 0o640)
	if err != nil {
		return fmt.Errorf("open dnsmasq's log: %w: %w", cluster.ErrUnavailable, err)
	}
	defer out.Close()
	command := exec.Command("dnsmasq", s.arguments()[1:]...)
	command.Dir, command.Stdout, command.Stderr = "/", out, out
	// dnsmasq outlives us, so signals to our process group must not reach it
	command.SysProcAttr = &unix.SysProcAttr{Setsid: true}
	if err := s.inside(command.Start); err != nil {
		return fmt.Errorf("start dnsmasq; check that it is installed: %w: %w", cluster.ErrUnavailable, err)
	}
	started, err := openProcess(command.Process.Pid)
	if err != nil {
		return err
	}
	command.Process.Release() // the descriptor is used to wait for it
	if err := s.serving(ctx, started, path); err != nil {
		return errors.Join(err, started.end(context.WithoutCancel(ctx)))
	}
	s.hold(started)
	return nil
}

// maxLog bounds dnsmasq's log, which is in memory. Each DHCP request that it refuses adds a line.
const maxLog = 1 << 20

// TrimLog empties dnsmasq's log if it has grown too large.
func (s *Server) TrimLog() {
	path := filepath.Join(s.directory, logFile)
	if info, err := os.Stat(path); err == nil && info.Size() > maxLog {
		if err := os.Truncate(path, 0); err != nil {
			s.log.Warn("cannot truncate dnsmasq's log", "err", err)
		}
	}
}

func (s *Server) serving(ctx context.Context, p *process, pidPath string) error {
	ctx, cancel := context.WithTimeout(ctx, startLimit)
	defer cancel()
	poll := time.NewTicker(2 * time.Millisecond)
	defer poll.Stop()
	for {
		if pid, err := readPid(pidPath); err == nil && pid == p.PID {
			return nil
		}
		if p.Ended() {
			words, _ := os.ReadFile(filepath.Join(s.directory, logFile))
			return fmt.Errorf("dnsmasq ended while it started: %w: %s", cluster.ErrUnavailable, words[max(0, len(words)-300):])
		}
		select {
		case <-poll.C:
		case <-ctx.Done():
			return fmt.Errorf("dnsmasq did not start in time: %w: %w", cluster.ErrTimeout, context.Cause(ctx))
		}
	}
}

func (s *Server) end(ctx context.Context) error {
	old := s.process
	s.process = nil
	return old.end(ctx)
}

// Stop ends dnsmasq, also one that an earlier process left.
func (s *Server) Stop(ctx context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.wanted = nil
	if s.find(); s.process == nil {
		return nil
	}
	return s.end(ctx)
}

// Run restarts dnsmasq whenever it ends, until ctx ends. Then dnsmasq goes on, and a later process
// takes it over.
func (s *Server) Run(ctx context.Context) error {
	for ctx.Err() == nil {
		s.mu.Lock()
		watched := s.process
		s.mu.Unlock()
		pause, changed := restartPause, s.changed
		if watched != nil {
			if s.await(ctx, watched) != nil {
				continue // ctx has ended, or the process was replaced
			}
			watched.collect()
			pause, changed = time.Until(watched.started.Add(restartPause)), nil
		}
		select {
		case <-changed: // there is a process to watch
		case <-time.After(pause):
		case <-ctx.Done():
		}
		if err := s.revive(ctx, watched); err != nil && ctx.Err() == nil {
			s.log.Warn("cannot restart dnsmasq; retrying", "err", err)
		}
	}
	return nil
}

// watchdogPeriod makes a frozen dnsmasq last for about 12 s.
const watchdogPeriod = 3 * time.Second

// await waits for the end of a dnsmasq, and kills it if it freezes.
func (s *Server) await(ctx context.Context, p *process) error {
	var watchdog sync.WaitGroup
	defer watchdog.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	watchdog.Go(func() {
		if pidfd.KillIfFrozen(ctx, p.PID, p.Signal, watchdogPeriod) {
			s.log.Warn("killed dnsmasq, which was frozen", "pid", p.PID)
		}
	})
	return p.Wait(ctx)
}

// revive restarts dnsmasq, unless another process has taken the place of last.
func (s *Server) revive(ctx context.Context, last *process) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if ctx.Err() != nil || s.process != last || s.wanted == nil {
		return nil
	}
	if last != nil {
		s.log.Warn("dnsmasq ended; restarting it", "pid", last.PID)
		s.process = nil
		last.Close()
	}
	return s.apply(ctx)
}
