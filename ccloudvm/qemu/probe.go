package qemu

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/ciaocloud/ciao/internal/arch"
	"github.com/ciaocloud/ciao/internal/pidfd"
)

// Prober chooses the accelerator by running a trial guest.
type Prober struct {
	CacheDir string // where the result is cached; "" disables the cache
	Binary   string // "" means the one that [Find] returns
	Arch     string // of the guests, as in [Accelerator.Arch]
	Device   string // "" means /dev/kvm

	// As is a prefix for QEMU's command line, such as setpriv(1) with its options. The trial must
	// run as the same user as the VMs, because that user may be unable to open the device.
	As []string
}

// trialLimit bounds the first trial. It takes 0.2 s where KVM works, and 16 s on a KVM that
// emulates every instruction. A guest that hangs in the firmware never finishes.
const trialLimit = 3 * time.Second

// A trial that timed out is compared with an emulated one, which shows how slow the host is.
const (
	emulationLimit = time.Minute
	patience       = 4                      // the retry may take this many times as long
	slower         = 2                      // KVM is useless if it needs this many times the CPU time
	leastCPU       = 250 * time.Millisecond // less CPU time than this proves nothing
)

// ErrNoKVM means that KVM was requested and does not work.
var ErrNoKVM = errors.New("KVM does not work here")

// Choose returns the accelerator for want: "kvm", "tcg", or "auto" (also for ""), which is KVM if a
// guest runs on it and TCG otherwise. The result is cached until the host reboots or QEMU or the
// KVM modules change. A time-out is retried and never cached: see [Accelerator.Provisional].
func (p Prober) Choose(ctx context.Context, want string) (Accelerator, error) {
	a, err := p.choose(ctx, want)
	a.Arch = p.Arch
	return a, err
}

func (p Prober) choose(ctx context.Context, want string) (Accelerator, error) {
	switch want {
	case "tcg":
		return Accelerator{Kind: TCG, OneThread: p.racyEmulator(ctx) != "", Reason: "Emulation (TCG) was requested."}, nil
	case "", "auto", "kvm":
	default:
		return Accelerator{}, fmt.Errorf("unknown accelerator %q: use auto, kvm or tcg", want)
	}
	result, err := p.kvm(ctx)
	switch {
	case err != nil:
		return Accelerator{}, err
	case result.Failure == "":
		return Accelerator{Kind: KVM, Reason: "KVM is used: a trial guest ran on it."}, nil
	case want == "kvm":
		return Accelerator{}, fmt.Errorf("%w: %s", ErrNoKVM, result.Failure)
	}
	return Accelerator{
		Kind:        TCG,
		OneThread:   p.racyEmulator(ctx) != "",
		Reason:      "Emulation (TCG) is used, about ten times slower than KVM: " + result.Failure + ".",
		Provisional: result.timedOut,
	}, nil
}

// kvm finds out whether KVM can be used.
func (p Prober) kvm(ctx context.Context) (trialResult, error) {
	if guest := arch.Of(p.Arch); !guest.Native() {
		return trialResult{Failure: fmt.Sprintf("an %s host can only emulate an %s guest", arch.Host().Name, guest.Name)}, nil
	}
	device := cmp.Or(p.Device, "/dev/kvm")
	// Not cached: users fix permissions without rebooting.
	f, err := os.OpenFile(device, os.O_RDWR, 0)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return trialResult{Failure: device + " is missing (" + arch.Host().EnableKVM + ")"}, nil
	case errors.Is(err, fs.ErrPermission):
		remedy := "run `sudo usermod -aG kvm $USER` and log in again"
		if info, err := os.Stat(device); err == nil && info.Mode()&0o060 != 0o060 {
			remedy = "let the group kvm read and write it, " + remedy
		}
		return trialResult{Failure: "you may not open " + device + " (" + remedy + ")"}, nil
	case err != nil:
		return trialResult{Failure: fmt.Sprintf("cannot open %s (%v)", device, err)}, nil
	}
	key, err := p.key(f)
	if err := errors.Join(err, f.Close()); err != nil {
		return trialResult{}, err
	}
	if result, ok := p.recall(key); ok {
		return result, nil
	}
	result, err := p.tries(ctx)
	if err == nil && !result.timedOut {
		p.remember(key, result)
	}
	return result, err
}

// tries runs the trial, and retries it after a time-out. A busy host or a cold disk makes QEMU
// wait, which says nothing about KVM. A guest that uses more CPU time than emulation needs does.
func (p Prober) tries(ctx context.Context) (trialResult, error) {
	first, err := p.trial(ctx, Accelerator{Kind: KVM}, trialLimit)
	if !first.timedOut || err != nil {
		return first, err
	}
	begun := time.Now()
	emulated, err := p.trial(ctx, Accelerator{Kind: TCG}, emulationLimit)
	if err != nil {
		return first, err
	}
	limit := min(max(trialLimit/2, patience*time.Since(begun)), emulationLimit)
	second, err := p.trial(ctx, Accelerator{Kind: KVM}, limit.Round(100*time.Millisecond))
	if second.timedOut && emulated.Failure == "" && min(first.cpu, second.cpu) > max(leastCPU, slower*emulated.cpu) {
		return trialResult{Failure: "KVM on this host runs a trial guest more slowly than emulation does"}, nil
	}
	return second, err
}

func (p Prober) binary() (string, error) { return find(p.Binary, arch.Of(p.Arch)) }

// key is a digest of what the result depends on: the boot, QEMU and its user, the device's
// permissions and the KVM modules.
func (p Prober) key(device *os.File) (string, error) {
	path, err := p.binary()
	if err != nil {
		return "", err
	}
	info, err := os.Stat(path)
	if err != nil {
		return "", err
	}
	opened, err := device.Stat()
	if err != nil {
		return "", err
	}
	modules, _ := filepath.Glob("/sys/module/kvm*")
	h := sha256.New()
	fmt.Fprintln(h, pidfd.BootID(), path, info.Size(), info.ModTime().UnixNano(), p.As, opened.Mode(), owners(opened), modules, trialFor(p.Arch).kernel)
	return hex.EncodeToString(h.Sum(nil)[:8]), nil
}

func owners(file fs.FileInfo) string {
	if s, ok := file.Sys().(*syscall.Stat_t); ok {
		return fmt.Sprint(s.Uid, s.Gid)
	}
	return ""
}

type trialResult struct {
	Failure string `json:"failure"` // why KVM cannot be used; "" means that the guest ran

	timedOut bool
	cpu      time.Duration // used by QEMU
}

func (p Prober) path(key string) string { return filepath.Join(p.CacheDir, "kvm-trial-"+key+".json") }

func (p Prober) recall(key string) (r trialResult, ok bool) {
	if p.CacheDir == "" {
		return r, false
	}
	b, err := os.ReadFile(p.path(key))
	if err != nil || json.Unmarshal(b, &r) != nil {
		return r, false
	}
	// Earlier releases cached time-outs.
	return r, !strings.Contains(r.Failure, "did not come to its end")
}

// remember caches a result. If that fails, the next start only repeats the trial.
func (p Prober) remember(key string, r trialResult) {
	if p.CacheDir == "" {
		return
	}
	b, err := json.Marshal(r)
	if err != nil || os.MkdirAll(p.CacheDir, 0o700) != nil {
		return
	}
	temporary := fmt.Sprintf("%s.%d", p.path(key), os.Getpid())
	if os.WriteFile(temporary, b, 0o600) == nil {
		os.Rename(temporary, p.path(key))
	}
}

// trial runs the trial guest with the arguments that real VMs get.
func (p Prober) trial(ctx context.Context, a Accelerator, limit time.Duration) (result trialResult, err error) {
	binary, err := p.binary()
	if err != nil {
		return result, err
	}
	kernel, err := os.CreateTemp("", "ccloudvm-trial-*")
	if err != nil {
		return result, err
	}
	defer kernel.Close()
	err = os.Remove(kernel.Name()) // now, so that a killed trial leaves no file
	guest := trialFor(p.Arch)
	_, failed := kernel.Write(guest.kernel)
	if err := errors.Join(err, failed, kernel.Chmod(0o644)); err != nil {
		return result, err
	}
	a.Arch = p.Arch
	// Passed by descriptor: the file is unlinked, and another user may not reach its directory.
	machine := Machine{Name: "trial", Accelerator: a, VCPUs: 1, MemoryMiB: 64, Boot: Boot{Kernel: "/proc/self/fd/3"}}
	args, err := machine.Args()
	if err != nil {
		return result, err
	}
	args = append(args, guest.args...)
	run, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	line := append(append(slices.Clone(p.As), binary), args...)
	cmd := exec.CommandContext(run, line[0], line[1:]...)
	cmd.ExtraFiles = []*os.File{kernel}
	cmd.WaitDelay = time.Second
	out, err := cmd.CombinedOutput()
	if state := cmd.ProcessState; state != nil {
		result.cpu = state.UserTime() + state.SystemTime()
	}
	switch {
	case ctx.Err() != nil:
		return result, context.Cause(ctx)
	case run.Err() != nil:
		result.Failure, result.timedOut = fmt.Sprintf("a trial guest on KVM timed out after %v (the next start tries again)", limit), true
		return result, nil
	}
	result.Failure, err = guest.verdict(cmd, string(out), err)
	return result, err
}

func (g trialGuest) verdict(cmd *exec.Cmd, out string, err error) (string, error) {
	var exit *exec.ExitError
	switch {
	case cmd.ProcessState.ExitCode() == g.exit:
		return "", nil
	case err == nil:
		return "a trial guest on it exited prematurely", nil
	case !errors.As(err, &exit):
		return "", fmt.Errorf("running the trial guest: %w", err)
	}
	words := lastLine(out)
	if words == "" {
		return "QEMU exited with " + exit.String() + " while running a trial guest", nil
	}
	return "QEMU exited with " + exit.String() + " while running a trial guest: " + words, nil
}

// lastLine is the last line that is not a warning, shortened.
func lastLine(out string) string {
	var last string
	for line := range strings.Lines(out) {
		if text := strings.TrimSpace(line); text != "" && !strings.Contains(text, "warning:") {
			last = text
		}
	}
	if first, _, ok := strings.Cut(out, "\n"); ok && strings.Contains(first, "error:") {
		last = first // the rest is an assertion from its source
	}
	if _, words, ok := strings.Cut(last, ": "); ok {
		last = strings.TrimPrefix(words, "error: ")
	}
	return last[:min(len(last), 160)]
}
