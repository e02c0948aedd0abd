package supervisor

import (
	"bufio"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm/guestos"
	"github.com/ciaocloud/ciao/ccloudvm/image"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/internal/require"
)

// BenchmarkMounts compares 9p, virtiofs and the disk of one guest: `git status` of 3,000 files, and
// write, read and stat of 300. It reports medians of the elapsed time, and of the processor time of
// QEMU and virtiofsd. The target for git-virtiofs/disk is 10 or less.
func BenchmarkMounts(b *testing.B) {
	require.Guest(b)
	dir := b.TempDir()
	onHost := func(script string) string {
		out, err := exec.CommandContext(b.Context(), "sh", "-ec", script, dir).CombinedOutput()
		if err != nil {
			b.Fatalf("%s: %v\n%s", script, err, out)
		}
		return strings.TrimSpace(string(out))
	}
	onHost("for name in virtiofsd libc6; do ../../internal/tree/unpack-package $name trixie; done")
	b.Setenv("PATH", onHost(`echo "$PWD/testdata/path:$PATH"`))
	for i := range 3000 {
		path := fmt.Sprintf("%s/%d/%d/%d", dir, i/300, i/15, i)
		require.NoError(b, os.MkdirAll(filepath.Dir(path), 0o755))
		require.NoError(b, os.WriteFile(path, make([]byte, 1000), 0o644))
		require.NoError(b, os.Chtimes(path, time.Time{}, time.Unix(1e9, 0))) // git reads recent files
	}
	// With these settings one index is valid in all three places.
	onHost(`cd "$0"; git init; git config core.checkStat minimal; git config core.trustCtime false
echo '/new*' > .gitignore; git add .; git -c user.name=a -c user.email=a@example.com commit -qm files
tar cf new.tar .git .gitignore [0-9]`)
	inGuest := bareShell(b, qemu.Share{Tag: "9p", Path: dir}, qemu.Share{Tag: "virtiofs", Path: dir, VirtiofsFD: firstExtraFD})
	inGuest("modprobe -a 9p 9pnet_virtio virtiofs && cd /mnt && mkdir 9p virtiofs disk")
	inGuest("mount -t 9p -o " + guestos.NinePOptions + " 9p 9p && mount -t virtiofs -o " + guestos.VirtiofsOptions + " virtiofs virtiofs")
	inGuest("tar xf virtiofs/new.tar -C disk && sync && git config --system safe.directory '*'")
	used := func() float64 {
		ticks, err := strconv.Atoi(onHost(`for pid in $(pgrep -f "=$0"); do cat /proc/$pid/stat; done | awk '{n += $14 + $15} END {print n}'`))
		require.NoError(b, err)
		return float64(ticks) / 100
	}
	took := map[string][]float64{}
	for b.Loop() {
		for _, work := range [][2]string{
			{"git", "git status"},
			{"write", "cd $(mktemp -d newXXXX) && for i in $(seq 300); do echo $i > $i; done"},
			{"read", "cat 0/*/* > /dev/null"},
			{"stat", "du -s 1"},
		} {
			for _, place := range []string{"9p", "virtiofs", "disk"} {
				name, before, begun := work[0]+"-"+place, used(), time.Now()
				inGuest("cd /mnt/" + place + " && " + work[1])
				took[name+"-s"] = append(took[name+"-s"], time.Since(begun).Seconds())
				took[name+"-cpu-s"] = append(took[name+"-cpu-s"], used()-before)
			}
		}
		for _, place := range []string{"9p", "virtiofs"} {
			name := "git-" + place + "/disk"
			round := len(took[name])
			took[name] = append(took[name], took["git-"+place+"-s"][round]/took["git-disk-s"][round])
		}
	}
	for name, values := range took {
		slices.Sort(values)
		b.ReportMetric(values[len(values)/2], name)
	}
	b.ReportMetric(0, "ns/op")
}

// bareShell boots Debian 12 with a shell as its only process, and returns a function that runs a
// line in it.
func bareShell(b *testing.B, shares ...qemu.Share) func(string) {
	ctx, dir := b.Context(), b.TempDir()
	store, err := image.Open("")
	require.NoError(b, err)
	base, err := store.Ensure(ctx, image.Request{Name: "debian-12", Policy: image.BuildOnly}, nil)
	require.NoError(b, err)
	require.NoError(b, image.Overlay(ctx, base, dir+"/disk", 16<<30))
	accelerator, err := qemu.Prober{}.Choose(ctx, "auto")
	require.NoError(b, err)
	process, err := startMachine(ctx, qemu.Launch{Dir: dir, Machine: qemu.Machine{
		Name: "bench", Accelerator: accelerator, VCPUs: 1, MemoryMiB: 1024, MemoryFD: firstExtraFD, DiskPorts: 1,
		Shares: shares, Disks: []qemu.Disk{{Path: dir + "/disk"}},
		Boot:    qemu.Boot{Kernel: base.Kernel, Initrd: base.Initrd, Append: base.Append + " rdinit=/bin/sh"},
		Console: qemu.Console{Socket: dir + "/console"}, Monitors: []string{dir + "/qmp"},
	}})
	require.NoError(b, err)
	b.Cleanup(func() { process.Kill() })
	console, err := net.Dial("unix", dir+"/console")
	require.NoError(b, err)
	b.Cleanup(func() { console.Close() })
	output := bufio.NewReader(console)
	untilPrompt := func(input string) string {
		console.SetDeadline(time.Now().Add(10 * time.Minute))
		fmt.Fprint(console, input)
		text, err := output.ReadString('#')
		require.NoError(b, err)
		return text
	}
	// The initramfs's script mounts the root. Its last line, an exec, would start systemd.
	for _, input := range []string{"", "alias exec=:\n", ". /init\n", "\\exec run-init /root /bin/sh\n"} {
		untilPrompt(input)
	}
	run := func(line string) {
		if text := untilPrompt(line + "; echo status=$?\n"); !strings.Contains(text, "status=0") {
			b.Fatal(text)
		}
	}
	run("export PATH=/usr/bin:/usr/sbin && mount -t proc proc /proc")
	return run
}
