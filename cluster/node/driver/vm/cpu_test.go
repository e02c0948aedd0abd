package vm

import (
	"bytes"
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/internal/arch"
	"github.com/ciaocloud/ciao/internal/require"
)

// withModel returns the node after its launcher has restarted with a CPU model.
func (b bench) withModel(t *testing.T, model string) bench {
	t.Helper()
	b = b.reopen(t, b.config.Instances)
	b.config.CPUModel = model
	return b
}

// cpuidSector hashes CPUID when it boots and after every key. It prints "=" if the hash is still
// the first one, and otherwise "!".
var cpuidSector = []byte{
	0x66, 0x31, 0xed, // xor ebp, ebp
	0x66, 0x31, 0xff, 0x31, 0xf6, // 1: xor edi, edi; xor si, si
	// 2: movzx eax, si; xor ecx, ecx; shr ax, 1; adc cx, cx; ror eax, 1; cpuid
	0x66, 0x0f, 0xb7, 0xc6, 0x66, 0x31, 0xc9, 0xd1, 0xe8, 0x11, 0xc9, 0x66, 0xd1, 0xc8, 0x0f, 0xa2,
	// add eax, ebx, ecx and edx to edi; imul edi, edi, 31
	0x66, 0x01, 0xc7, 0x66, 0x01, 0xdf, 0x66, 0x01, 0xcf, 0x66, 0x01, 0xd7, 0x66, 0x6b, 0xff, 0x1f,
	0x46, 0x81, 0xfe, 0xa0, 0x00, 0x72, 0xd9, // inc si; cmp si, 4*40; jb 2b
	0x66, 0x85, 0xed, 0x66, 0x0f, 0x44, 0xef, // test ebp, ebp; cmovz ebp, edi
	0xb0, '=', 0x66, 0x39, 0xfd, 0x74, 0x02, 0xb0, '!', // al = ebp == edi ? '=' : '!'
	0xba, 0xf8, 0x03, 0xee, 0xb0, '\n', 0xee, // print al and a line feed
	0xb2, 0xfd, 0xfb, 0xf4, 0xec, 0xa8, 0x01, 0x74, 0xfa, // halt until a key arrives
	0xb2, 0xf8, 0xec, 0xeb, 0xaf, // read it; jmp 1b
}

func (b bench) bootCPUID(t *testing.T) driver.Instance {
	t.Helper()
	disk := make([]byte, 1<<20)
	copy(disk, cpuidSector)
	disk[510], disk[511] = 0x55, 0xaa
	require.NoError(t, os.WriteFile(filepath.Join(b.images, "cpuid.raw"), disk, 0o444))
	instance := b.instance()
	instance.Spec.Image, instance.Spec.Requirements.VCPUs = "cpuid", 2*cluster.VCPU
	b.begin(t, instance)
	b.says(t, instance.ID, "=")
	return instance
}

// withOlderCPU makes the node's own CPU one with fewer features and another name.
func (b bench) withOlderCPU(t *testing.T) bench {
	t.Helper()
	o, err := b.offering(t.Context(), b.canBoot)
	require.NoError(t, err)
	o.cpu = "max,avx2=off,aes=off,stepping=7,model-id=Older"
	b.offer.Store(&o)
	return b
}

func TestLiveMoveKeepsTheCPU(t *testing.T) {
	require.Slow(t)
	for name, test := range map[string]struct {
		from, to   bench
		has, lacks string
	}{
		"to a better CPU":  {newBench(t).withOlderCPU(t), newBench(t), "avx", "avx2"},
		"a level":          {newBench(t).withModel(t, "x86-64-v3"), newBench(t), "avx2", "adx"},
		"to another model": {newBench(t).withModel(t, "nehalem"), newBench(t).withModel(t, "x86-64-v2-AES"), "popcnt", "aes"},
	} {
		t.Run(name, func(t *testing.T) {
			from, to := test.from, test.to
			instance := from.bootCPUID(t)
			for range 2 {
				j := newJourney(t, from, to, instance, true)
				b, err := parseBlueprint(j.in.Blueprint)
				require.NoError(t, err)
				if got := b.Processor.Features; !slices.Contains(got, test.has) || slices.Contains(got, test.lacks) {
					t.Errorf("the features are %v, want %s and no %s", got, test.has, test.lacks)
				}
				j.succeeds(t)
				instance, from, to = j.commit(t), to, from
				from.types(t, instance.ID, "", "=")
			}
		})
	}
}

func TestParallelEmulatedCPUsCannotRunVMs(t *testing.T) {
	require.Slow(t)
	for _, model := range []string{"", "x86-64-v2"} {
		for _, oneThread := range []bool{false, true} {
			b := newBench(t).withModel(t, model)
			b.accelerator = qemu.Accelerator{Kind: qemu.TCG, OneThread: oneThread}
			described, err := b.blueprint(t.Context(), b.carrier(b.bootCPUID(t).ID), description{})
			require.NoError(t, err)
			if has := slices.Contains(described.Processor.Features, "svm"); has != oneThread {
				t.Errorf("model %q, one thread %t: svm is %t", model, oneThread, has)
			}
		}
	}
}

func TestBlueprintHasTheCPUOfThisBoot(t *testing.T) {
	require.Slow(t)
	b := newBench(t).withOlderCPU(t)
	instance := b.bootCPUID(t)
	for _, want := range []bool{false, true} {
		described, err := b.blueprint(t.Context(), b.carrier(instance.ID), description{})
		require.NoError(t, err)
		if has := slices.Contains(described.Processor.Features, "avx2"); has != want {
			t.Errorf("avx2 is %t, want %t", has, want)
		}
		require.NoError(t, b.Stop(t.Context(), instance.ID, 0))
		b.offer.Store(nil) // the next boot gets the default CPU
		instance.Generation++
		b.begin(t, instance)
	}
}

// The levels are our own lists of features, and not every list makes a CPU that works.
func TestLinuxBootsOnLevels(t *testing.T) {
	require.Slow(t)
	for model, feature := range map[string]string{"x86-64-v2": "sse4_2", "x86-64-v3": "avx2"} {
		b := newBench(t).withModel(t, model)
		instance := b.instance()
		instance.Spec.Requirements.MemoryMiB, instance.Spec.Image, instance.Image = 128, "tiny", tinyImage(t)
		b.begin(t, instance)
		b.awaitBoot(t, instance.ID, 1)
		b.types(t, instance.ID, "grep flags /proc/cpuinfo", feature)
	}
}

// rewriting replaces a text by another of the same length in what it sends.
type rewriting struct {
	*net.UnixConn
	old, new string
}

func (r rewriting) Write(data []byte) (int, error) {
	return r.UnixConn.Write(bytes.ReplaceAll(data, []byte(r.old), []byte(r.new)))
}

// rewrite changes what the nodes tell each other.
func (j *journey) rewrite(old, new string) {
	j.in.Blueprint = bytes.ReplaceAll(j.in.Blueprint, []byte(old), []byte(new))
	j.in.Streams = func(ctx context.Context, name string) (net.Conn, error) {
		conn, err := j.stream(ctx, name)
		if err == nil && name == controlStream {
			conn = rewriting{conn.(*net.UnixConn), old, new}
		}
		return conn, err
	}
	j.out.Streams = j.in.Streams
}

func TestLiveMoveWithoutPinning(t *testing.T) {
	require.Slow(t)
	from, to := newBench(t).withOlderCPU(t), newBench(t).withModel(t, "Conroe")
	instance := from.bootCPUID(t)
	for range 4 { // a CPU that the target has verified before must not hide a different one
		j := newJourney(t, from, to, instance, true)
		j.succeeds(t)
		instance, from, to = j.commit(t), to, from
	}
	for words, change := range map[string][2]string{
		"upgrade ciao on the target":   {`"pins_cpu"`, `"whatever"`},
		"phys-bits (40 instead of 46)": {`"phys-bits":"40"`, `"phys-bits":"46"`},
	} {
		j := newJourney(t, from, to, instance, true)
		j.rewrite(change[0], change[1])
		j.out.Pausing = func() { t.Error("the guest was paused") }
		if sent, _ := j.run(t.Context()); cluster.CauseOf(sent) != cluster.CauseNotLive || !strings.Contains(sent.Error(), words) || to.Trace(j.id) {
			t.Errorf("%v, want %q and nothing on the target", sent, words)
		}
	}

	// The guest of an older launcher gets the target's own CPU, and never the configured model.
	j := newJourney(t, from, to, instance, true)
	j.rewrite(`"processor"`, `"something"`)
	j.succeeds(t)
	to.types(t, j.commit(t).ID, "", "!")
	if b, err := to.blueprint(t.Context(), to.carrier(j.id), description{}); err != nil || b.Processor.Model != "max" {
		t.Errorf("it arrived with %+v, %v", b.Processor, err)
	}
}

func TestUnusableCPUModel(t *testing.T) {
	b := newBench(t)
	running, other := b.begin(t, b.instance()), b.instance()
	t.Cleanup(func() { b.Delete(context.Background(), other.ID) })
	require.NoError(t, b.Create(t.Context(), other, nil))
	for model, words := range map[string]string{
		"Nehalm":      "launcher.cpu_model in the cluster file to Nehalem",
		"max,avx=off": "has no CPU model",
		"pentium":     "64-bit",
		"x86-64-v4":   "TCG lacks avx512bw",
	} {
		node := b.withModel(t, model)
		for _, err := range []error{node.Create(t.Context(), b.instance(), nil), node.Start(t.Context(), other.ID), node.CheckBlueprint(t.Context(), nil)} {
			if !errors.Is(err, cluster.ErrNoCapacity) || !strings.Contains(err.Error(), words) {
				t.Errorf("%s: %v, want %q", model, err, words)
			}
		}
		if problem := node.BootProblem(); !strings.Contains(problem, words) {
			t.Errorf("%s: the node reports %q", model, problem)
		}
		if err := node.CheckCPUModel(t.Context()); (err == nil) != (model == "x86-64-v4") {
			t.Errorf("the check of the name %s: %v", model, err)
		}
		node.becomes(t, other.ID, driver.Created)
		require.NoError(t, node.Start(t.Context(), running.ID))
	}
}

func TestBlueprintFits(t *testing.T) {
	const newer = "AuthenticAMD family 26 model 2"
	for name, test := range map[string]struct {
		change func(*blueprint, *offer)
		words  string
	}{
		"more features":           {func(_ *blueprint, o *offer) { o.Features = append(o.Features, "avx512f") }, ""},
		"back to an older QEMU":   {func(_ *blueprint, o *offer) { o.Major = 7 }, ""},
		"back to fewer features":  {func(_ *blueprint, o *offer) { o.Features = []string{"avx2"} }, ""},
		"a common model":          {func(b *blueprint, o *offer) { b.Processor.Model, o.CPU = "EPYC", newer }, ""},
		"another accelerator":     {func(_ *blueprint, o *offer) { o.Accelerator = qemu.TCG }, "uses tcg"},
		"no machine type":         {func(_ *blueprint, o *offer) { o.Types = nil }, "type pc-q35-7.2"},
		"other firmware":          {func(b *blueprint, _ *offer) { b.CodeBytes = 2 }, "package ovmf"},
		"another CPU":             {func(_ *blueprint, o *offer) { o.CPU = newer }, "set launcher.cpu_model"},
		"another vendor":          {func(b *blueprint, o *offer) { b.Processor.Model, o.Vendor = "EPYC", "GenuineIntel" }, "from GenuineIntel"},
		"an unknown model":        {func(b *blueprint, _ *offer) { b.Processor.Model = "EPYC,pmu=on" }, "does not have its CPU model"},
		"a missing feature":       {func(_ *blueprint, o *offer) { o.Features = nil }, "the features avx2;"},
		"older source, QEMU":      {func(b *blueprint, o *offer) { b.Processor, o.Minor = nil, 1 }, "only 8.1"},
		"older source, a feature": {func(b *blueprint, o *offer) { b.Processor, o.Features = nil, []string{"avx2"} }, "the features vaes;"},
	} {
		host := qemu.Host{
			Major: 8, Minor: 2, Accelerator: qemu.KVM, Types: []string{"pc-q35-7.2"},
			Vendor: "AuthenticAMD", CPU: "AuthenticAMD family 25 model 1", Features: []string{"avx2", "vaes"},
		}
		cpu := qemu.Processor{Model: "host", Features: []string{"avx2", "topoext"}, Properties: map[string]string{"vendor": host.Vendor}}
		b := blueprint{Hardware: qemu.Hardware{Host: host, Type: host.Types[0], CodeBytes: 4, Processor: &cpu}}
		o := offer{Host: host, models: []string{"EPYC", "host"}}
		test.change(&b, &o)
		err := b.fits(o, arch.Of(arch.AMD64), 4)
		if (err == nil) != (test.words == "") || err != nil && (cluster.CauseOf(err) != cluster.CauseNotLive || !strings.Contains(err.Error(), test.words)) {
			t.Errorf("%s: %v, want %q", name, err, test.words)
		}
	}
}
