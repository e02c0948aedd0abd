package supervise

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/google/renameio/v2"
	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/internal/statefile"
	"github.com/ciaocloud/ciao/templates"
)

// Units are permanent (systemd.unit(5)). They replace transient units of the same name.
const (
	unitDirectory      = "/etc/systemd/system"
	transientDirectory = "/run/systemd/system"
	enabledUnits       = "multi-user.target.wants"
)

// applying is a file that is there from the first change of a unit until systemd has taken all.
const applying = "applying"

// systemd lets process 1 keep the daemons running, with a unit for each.
type systemd struct {
	config    Config
	directory string // of the units
}

func (s *systemd) prefix() string                { return cmp.Or(s.config.Prefix, "ciao-"+s.config.Cluster+"-") }
func (s *systemd) unit(daemon string) string     { return s.prefix() + daemon + ".service" }
func (s *systemd) unitFile(daemon string) string { return filepath.Join(s.directory, s.unit(daemon)) }
func (s *systemd) transientFile(daemon string) string {
	return filepath.Join(transientDirectory, s.unit(daemon))
}

// Apply implements Supervisor.
func (s *systemd) Apply(ctx context.Context, daemons []Daemon) error {
	if err := os.MkdirAll(s.config.Directory, 0o755); err != nil {
		return fmt.Errorf("make the directory of the daemons: %w", err)
	}
	units, err := s.units()
	if err != nil {
		return err
	}
	for _, name := range units {
		if _, wanted := find(daemons, name); !wanted {
			if err := errors.Join(s.drop(ctx, name), systemctl(ctx, "daemon-reload")); err != nil {
				return err
			}
		}
	}
	changed, outdated, unchanged, err := s.write(daemons)
	if err != nil {
		return err
	}
	for _, call := range []struct {
		verb  string
		units []string
	}{{"enable", changed}, {"restart", slices.Concat(changed, outdated)}, {"start", unchanged}} { // enable reloads the units, too
		if len(call.units) == 0 {
			continue
		}
		if err := systemctl(ctx, append([]string{call.verb}, call.units...)...); err != nil {
			return err
		}
	}
	if len(changed) > 0 {
		_ = statefile.SyncDirectory(filepath.Join(s.directory, enabledUnits)) // a replaced template may name another target
	}
	return os.RemoveAll(s.config.file(applying))
}

// Keeps implements Supervisor.
func (s *systemd) Keeps(d Daemon) bool {
	_, err := os.Stat(s.config.file(applying))
	interrupted := err == nil
	text, err := s.text(d)
	old, _ := os.ReadFile(s.unitFile(d.Name))
	return !interrupted && err == nil && string(old) == text && s.config.applied(d)
}

// SetRunning implements Supervisor.
func (s *systemd) SetRunning(ctx context.Context, daemon string, running bool) error {
	if _, _, err := s.config.locate(daemon); err != nil {
		return err
	}
	if running {
		return systemctl(ctx, "start", s.unit(daemon))
	}
	return systemctl(ctx, "stop", s.unit(daemon))
}

// write writes the daemons' units, and says which ones systemd has yet to take. After an
// interrupted Apply these are all, because a unit's file does not say whether it was enabled.
// An outdated unit is the same, and needs only a restart: its daemon has a new identity.
func (s *systemd) write(daemons []Daemon) (changed, outdated, unchanged []string, err error) {
	_, err = os.Stat(s.config.file(applying))
	interrupted := err == nil
	before, _ := s.config.daemons() // without a list all are outdated
	begin := sync.OnceValue(func() error { return statefile.Write(s.config.file(applying), nil, true) })
	for _, d := range daemons {
		text, err := s.text(d)
		if old, _ := os.ReadFile(s.unitFile(d.Name)); err == nil && string(old) == text && !interrupted {
			if had, _ := find(before, d.Name); same(had, d) {
				unchanged = append(unchanged, s.unit(d.Name))
				continue
			}
			if err := begin(); err != nil {
				return nil, nil, nil, err
			}
			outdated = append(outdated, s.unit(d.Name))
			continue
		}
		if err == nil {
			err = begin()
		}
		if err == nil {
			err = errors.Join(renameio.WriteFile(s.unitFile(d.Name), []byte(text), 0o644, renameio.WithTempDir(s.directory)), os.RemoveAll(s.transientFile(d.Name)))
		}
		if err != nil {
			return nil, nil, nil, fmt.Errorf("write the unit of %s: %w", d.Name, err)
		}
		changed = append(changed, s.unit(d.Name))
	}
	return changed, outdated, unchanged, errors.Join(statefile.SyncDirectory(s.directory), statefile.WriteJSON(s.config.listFile(), daemons, true))
}

// unit is what the template of a daemon's unit sees.
type unit struct {
	Daemon
	Cluster     string
	Directory   string   // of the cluster's daemons
	Program     string   // the first word of Command
	After       []string // units that start before it
	StopSeconds int
}

func (s *systemd) text(d Daemon) (string, error) {
	after := make([]string, len(d.After))
	for i, name := range d.After {
		after[i] = s.unit(name)
	}
	return templates.Render("install/daemon.service", unit{
		Daemon: d, Cluster: s.config.Cluster, Directory: s.config.Directory, Program: d.Command[0], After: after,
		StopSeconds: int(endGrace.Seconds()),
	})
}

// Status implements Supervisor.
func (s *systemd) Status(ctx context.Context) ([]Status, error) {
	daemons, err := s.config.daemons()
	if err != nil {
		return nil, err
	}
	status := make([]Status, len(daemons))
	for i, d := range daemons {
		properties, err := s.properties(ctx, d.Name)
		if err != nil {
			return nil, err
		}
		status[i] = statusOf(d.Name, properties, time.Now(), sinceBoot())
	}
	return status, nil
}

func (s *systemd) properties(ctx context.Context, daemon string) (map[string]string, error) {
	out, err := exec.CommandContext(ctx, "systemctl", "show",
		"--property=ActiveState,SubState,MainPID,NRestarts,ActiveEnterTimestampMonotonic,Result", s.unit(daemon)).Output()
	if err != nil {
		return nil, fmt.Errorf("ask systemd for %s: %w", s.unit(daemon), err)
	}
	properties := make(map[string]string)
	for line := range strings.Lines(string(out)) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		properties[key] = value
	}
	return properties, nil
}

// sinceBoot is the clock that systemd uses. It does not change with the machine's time.
func sinceBoot() time.Duration {
	var now unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_MONOTONIC, &now) // it cannot fail for this clock
	return time.Duration(now.Nano())
}

// statusOf reads the properties that systemd had at a time, which was sinceBoot after the boot.
func statusOf(name string, properties map[string]string, now time.Time, sinceBoot time.Duration) Status {
	status := Status{Name: name, Running: properties["ActiveState"] == "active"}
	status.PID, _ = strconv.Atoi(properties["MainPID"])
	status.Restarts, _ = strconv.Atoi(properties["NRestarts"])
	if entered, err := strconv.ParseInt(properties["ActiveEnterTimestampMonotonic"], 10, 64); err == nil && entered > 0 {
		status.Since = now.Add(time.Duration(entered)*time.Microsecond - sinceBoot)
	}
	if !status.Running {
		status.Problem = strings.Join([]string{properties["ActiveState"], properties["SubState"], properties["Result"]}, ", ")
	}
	return status
}

// Remove implements Supervisor.
func (s *systemd) Remove(ctx context.Context) error {
	units, err := s.units()
	if err != nil {
		return err
	}
	problems := []error{}
	for _, name := range slices.Backward(units) {
		problems = append(problems, s.drop(ctx, name))
	}
	if len(units) > 0 {
		problems = append(problems, systemctl(ctx, "daemon-reload"))
	}
	return errors.Join(append(problems, endMarked(ctx, s.config.Cluster, endGrace))...)
}

// Logs implements Supervisor.
func (s *systemd) Logs(daemon string, lines int, follow bool) []string {
	command := []string{"journalctl", "--no-pager", "--output=cat", "--unit", s.unit(daemon), "--lines", strconv.Itoa(lines)}
	if follow {
		command = append(command, "--follow")
	}
	return command
}

// units lists the daemons that have a unit, whoever wrote it.
func (s *systemd) units() ([]string, error) {
	var names []string
	for _, directory := range []string{s.directory, transientDirectory} {
		files, err := filepath.Glob(filepath.Join(directory, s.prefix()+"*.service"))
		if err != nil {
			return nil, fmt.Errorf("find the units: %w", err)
		}
		for _, file := range files {
			if s.config.Prefix != "" && !marksCluster(file, s.config.Cluster) {
				continue // of another cluster: ciao-singlevm-launcher.service also begins with ciao-
			}
			names = append(names, strings.TrimSuffix(strings.TrimPrefix(filepath.Base(file), s.prefix()), ".service"))
		}
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

// marksCluster returns whether a unit gives its processes the mark of a cluster.
func marksCluster(file, cluster string) bool {
	text, err := os.ReadFile(file)
	_, after, marked := strings.Cut(string(text), Mark+"="+cluster)
	return err == nil && marked && (after == "" || strings.ContainsAny(after[:1], "\"'\n "))
}

func (s *systemd) drop(ctx context.Context, daemon string) error {
	err := systemctl(ctx, "stop", s.unit(daemon))
	_ = systemctl(ctx, "reset-failed", s.unit(daemon)) // it fails for a unit without a failure
	wanted := filepath.Join(s.directory, enabledUnits, s.unit(daemon))
	return errors.Join(err, os.RemoveAll(wanted), os.RemoveAll(s.unitFile(daemon)), os.RemoveAll(s.transientFile(daemon)))
}

// systemctlLimit is long, because a start waits for that of the Docker Engine during a boot.
const systemctlLimit = 5 * time.Minute

func systemctl(ctx context.Context, arguments ...string) error {
	ctx, cancel := context.WithTimeout(ctx, systemctlLimit)
	defer cancel()
	if out, err := exec.CommandContext(ctx, "systemctl", arguments...).CombinedOutput(); err != nil {
		return fmt.Errorf("systemctl %s: %w: %s", strings.Join(arguments, " "), err, bytes.TrimSpace(out))
	}
	return nil
}
