package create

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/image"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/seed"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/ccloudvm/vmtest"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/internal/statefile"
)

// TestLayerKey: what decides about the set-up decides about the layer, and nothing else.
func TestLayerKey(t *testing.T) {
	m := newManager(t.TempDir())
	program := filepath.Join(m.Layout.State, "tool")
	for _, file := range []string{program, filepath.Join(m.Layout.State, "disk")} {
		require.NoError(t, os.WriteFile(file, []byte("1"), 0o700))
	}
	m.Caller.Program = program
	m.Workloads.Embedded = fstest.MapFS{
		"debian-12.yaml": {Data: []byte("version: 1\n")},
		"plain.yaml":     {Data: []byte("version: 1\nprograms: [tool]\n---\nruncmd:\n- echo ${{.User}}\n${{with .MountPath \"src\"}}- ls ${{.}}\n${{end}}")},
		"named.yaml":     {Data: []byte("version: 1\n---\nruncmd: ['echo ${{.Hostname}}']\n")},
		"reads.yaml":     {Data: []byte("version: 1\n---\nruncmd: ['test ! -e /src/x || sh /src/x', 'ls ~me/work']\n")},
		"every.yaml":     {Data: []byte("version: 1\n---\nruncmd:\n- echo\n${{range .Mounts}}- ls ${{.Path}}\n${{end}}")},
		"jinja.yaml":     {Data: []byte("## template: jinja\n#cloud-config\nruncmd: ['echo {{ v1.local_hostname }}']\n")},
		"alone.yaml":     {Data: []byte("version: 1\n---\nruncmd: ['echo ${{.UUID}}']\n")},
	}
	key := func(workload string, change func(*creation)) string {
		t.Helper()
		c := &creation{Manager: m, request: state.CreateRequest{Workload: workload}, workspace: m.Caller.Workspace(t.Context())}
		require.NoError(t, c.read(t.Context()))
		c.record = &state.Record{Name: "vm", UUID: uuid.NewString(), Spec: c.workload.Spec, Image: image.Image{Disk: filepath.Join(m.Layout.State, "disk")}}
		if change != nil {
			change(c)
		}
		got, err := c.layerKey()
		require.NoError(t, err)
		return got
	}
	mount := func(tag, path string) func(*creation) {
		return func(c *creation) { c.record.Spec.VM.Mounts = []ccloudvm.Mount{{Tag: tag, Path: path}} }
	}
	named := func(c *creation) { c.record.Name = "other" }
	plain := key("plain", nil)
	for what, same := range map[string]string{
		"another name":             key("plain", named),
		"more memory":              key("plain", func(c *creation) { c.record.Spec.VM.MemMiB *= 2 }),
		"a mount that nobody uses": key("plain", mount(ccloudvm.PathTag+"1", "/a")),
	} {
		if same != plain || same == "" {
			t.Errorf("%s: the key is %q, and was %q", what, same, plain)
		}
	}
	if a, b := key("plain", mount("src", m.Layout.Dir("vm")+"/x")), key("plain", func(c *creation) { named(c); mount("src", m.Layout.Dir("other")+"/x")(c) }); a != b {
		t.Error("a folder of the instance's own gives each instance another key")
	}
	for what, other := range map[string]string{
		"a mount of the workload's": key("plain", mount("src", "/a")),
		"another workload":          key("named", nil),
		"a name that is used":       key("named", named),
	} {
		if other == plain || other == "" {
			t.Errorf("%s: the key is %q, as before", what, other)
		}
	}
	if key("named", nil) == key("named", named) {
		t.Error("the name is part of the set-up, and not of the key")
	}
	for _, tt := range []struct {
		workload, path string
		differs        bool
	}{{"reads", "/src", true}, {"reads", "/home/me/work", true}, {"reads", "/sr", false}, {"every", "/a", true}} {
		if differs := key(tt.workload, mount(ccloudvm.PathTag+"1", tt.path)) != key(tt.workload, nil); differs != tt.differs {
			t.Errorf("a mount at %s changes the key of %s: %t", tt.path, tt.workload, differs)
		}
	}
	if got := key("jinja", nil); got != "" {
		t.Errorf("a set-up that the guest completes has the key %q", got)
	}
	if got := key("alone", nil); got != "" {
		t.Errorf("a set-up that is never the same twice has the key %q", got)
	}
	if got := key("plain", func(c *creation) { c.record.Spec.VM.Drives = []ccloudvm.Drive{{Path: "/d"}} }); got != "" {
		t.Errorf("a set-up that may have changed a drive has the key %q", got)
	}
	require.NoError(t, os.WriteFile(program, []byte("12"), 0o700))
	if key("plain", nil) == plain {
		t.Error("a program is another one, and the key is not")
	}
}

// TestDevelopmentVMLayer: an instance goes on from the memory that another left, and neither has
// anything of what the other did since.
func TestDevelopmentVMLayer(t *testing.T) {
	require.Slow(t)
	m := testManager(t)
	vmtest.WakeTiny(t)
	ctx := t.Context()
	first := tinyCreation(t, m, "first")
	first.workspace.User = first.record.User
	client, err := m.EnterSSH(ctx, "first")
	require.NoError(t, err)
	vmtest.AddPython(t, client)
	client.Close()
	inside(t, m, "first", "echo before > /root/file; echo kept > /tmp/memory; sync")
	require.NoError(t, first.keepLayer(ctx, "key"))
	first.record.Complete = true
	first.record.Spec.PerBoot = []ccloudvm.Command{{Run: `echo "$CCLOUDVM_NAME" >> /root/boots`}}
	require.NoError(t, first.draft.Save())
	first.draft.Close()
	inside(t, m, "first", "echo first > /root/file; sync")

	next := func(name string) (*creation, origin) {
		t.Helper()
		r := *first.record
		r.Name, r.Layer, r.Complete = name, "", false
		r.Spec.PerInstance = []ccloudvm.Command{{Run: `echo "$CCLOUDVM_NAME" > /root/own; echo hello`}}
		c := &creation{Manager: m, record: &r, workspace: first.workspace, userData: []byte("{}")}
		c.phases.report = func(e instance.Event) {
			if strings.HasPrefix(e.Text, "cannot start from the cache") { // a tiny guest cannot boot as a copy
				t.Fatal(e.Text)
			}
		}
		var err error
		c.draft, err = m.Reserve(ctx, &r)
		require.NoError(t, err)
		t.Cleanup(c.draft.Close)
		how, err := c.fromLayer(ctx, "key")
		require.NoError(t, err)
		return c, how
	}
	second, how := next("second")
	if how != woken {
		t.Fatalf("the second instance was made by way %d", how)
	}
	var said []string
	require.NoError(t, second.draft.PerInstance(ctx, func(e instance.Event) { said = append(said, e.Text) }))
	if !slices.Contains(said, "hello") || second.record.Due {
		t.Errorf("what each instance runs for itself: %q", said)
	}
	want := fmt.Sprintf("before kept second second %s 10.0.2.15", second.record.HardwareAddress())
	if got := inside(t, m, "second", "echo $(cat /root/file /tmp/memory /root/own; hostname; cat /sys/class/net/eth0/address; ip -4 -o address show eth0 | sed 's/.*inet \\(.*\\)\\/.*/\\1/')"); got != want {
		t.Errorf("the second instance has %q, want %q", got, want)
	}
	second.record.Complete = true
	require.NoError(t, second.draft.Save())
	second.draft.Close()
	require.NoError(t, m.Suspend(ctx, "second"))
	if _, err := m.Start(ctx, "second", state.Overrides{}, nil); err != nil {
		t.Errorf("the second instance cannot be suspended: %v", err)
	}
	if got := inside(t, m, "second", "cat /root/boots"); got != "second" {
		t.Errorf("after a creation and a resume, the per_boot command has written %q", got)
	}

	if _, err := m.Quit(ctx, "first"); err != nil {
		t.Fatal(err)
	}
	copied, err := m.Clone(ctx, "first", instance.CloneOptions{Names: []string{"copy"}})
	if err != nil || copied[0].State != ccloudvm.StateStopped {
		t.Errorf("a copy: %+v, %v", copied, err)
	}
	if _, err := m.Start(ctx, "first", state.Overrides{}, nil); err != nil {
		t.Fatal(err)
	}
	if got := inside(t, m, "first", "echo $(cat /root/file /root/boots)"); got != "first first" {
		t.Errorf("the first instance has %q after it was started again", got)
	}
	unusedLayersGo(ctx, t, m)
}

// unusedLayersGo deletes all instances one by one. Their layer goes with the last.
func unusedLayersGo(ctx context.Context, t *testing.T, m *instance.Manager) {
	t.Helper()
	store, err := image.Open(t.TempDir())
	require.NoError(t, err)
	names, err := m.Layout.Names()
	require.NoError(t, err)
	for _, name := range names {
		if removed, err := m.Prune(ctx, store, instance.PruneOptions{}); err != nil || len(removed) > 0 {
			t.Errorf("prune while %s needs a layer: %v, %v", name, removed, err)
		}
		require.NoError(t, m.Delete(ctx, name))
	}
	if removed, err := m.Prune(ctx, store, instance.PruneOptions{}); err != nil || len(removed) == 0 || removed[0].What != "layer" {
		t.Errorf("prune when nobody needs the layer: %v, %v", removed, err)
	}
	if left, _ := filepath.Glob(m.Layout.Layers().Path("*")); len(left) > 0 {
		t.Errorf("%v are left", left)
	}
}

// TestNoLayer: where none can be made, the instance is as before.
func TestNoLayer(t *testing.T) {
	m := testManager(t)
	created := make(chan error, 1)
	ctx, cancel := context.WithCancelCause(t.Context())
	go func() {
		_, err := Instance(ctx, m, state.CreateRequest{Workload: "nothing", Accelerator: "tcg", Keep: true}, nil)
		created <- err
	}()
	running(t, m, "nothing")
	cancel(errors.New("enough"))
	<-created
	c := reopen(t, m, "nothing")
	r := c.record
	disk, err := os.Stat(fileOf(m, "nothing", "disk.qcow2"))
	require.NoError(t, err)
	for what, inTheWay := range map[string]string{
		"the layer's folder":         m.Layout.Layers().Path("key-" + strings.ReplaceAll(r.UUID, "-", "")[:8]),
		"the disk on top of a layer": fileOf(m, "nothing", "disk.qcow2.next"),
	} {
		require.NoError(t, os.MkdirAll(inTheWay+"/x", 0o700))
		require.NoError(t, c.keepLayer(t.Context(), "key"))
		require.NoError(t, os.RemoveAll(inTheWay))
		if again, err := statefile.ReadJSON[state.Record](fileOf(m, "nothing", "instance.json")); err != nil || again.Layer != "" {
			t.Errorf("without %s the record has the layer %q, %v", what, again.Layer, err)
		}
		if now, err := os.Stat(fileOf(m, "nothing", "disk.qcow2")); err != nil || !os.SameFile(disk, now) {
			t.Errorf("without %s the disk is another one, %v", what, err)
		}
		if status, err := machineStatus(t, m, "nothing"); err != nil || status != qemu.Running {
			t.Errorf("without %s the guest is %s, %v", what, status, err)
		}
	}

	// What a killed one had begun is used by nobody, and goes when its instance has.
	if _, err := c.beginLayer(t.Context(), "key", nil, time.Now()); err != nil {
		t.Fatal(err)
	}
	require.NoError(t, m.Disks().SweepLayers(t.Context()))
	if all, usable := m.Layout.Layers().List(), m.Layout.Layers().Usable(); len(all) != 1 || len(usable) > 0 {
		t.Errorf("half-made: %+v; usable: %+v", all, usable)
	}
	c.draft.Close()
	require.NoError(t, m.Delete(t.Context(), "nothing"))
	require.NoError(t, m.Disks().SweepLayers(t.Context()))
	if left := m.Layout.Layers().List(); len(left) > 0 {
		t.Errorf("left: %+v", left)
	}
}

// inside runs a shell script in the guest and returns what it prints.
func inside(t *testing.T, m *instance.Manager, name, script string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	client, err := m.Enter(ctx, name)
	require.NoError(t, err)
	defer client.Close()
	var out bytes.Buffer
	if err := client.Run(ctx, guest.Command{Argv: []string{"sh", "-c", script}, Stdout: &out, Stderr: &out}); err != nil {
		t.Fatalf("%s: %v: %s", script, err, &out)
	}
	return strings.TrimSpace(out.String())
}

// tinyCreation starts an instance of the tiny image, which boots in seconds and has no cloud-init.
func tinyCreation(t *testing.T, m *instance.Manager, name string) *creation {
	t.Helper()
	require.Guest(t)
	store, err := image.Open("")
	require.NoError(t, err)
	vm := ccloudvm.VM{MemMiB: 128, CPUs: 1, DiskGiB: 1, Ports: []ccloudvm.Port{{Host: ccloudvm.DefaultSSHHostPort, Guest: ccloudvm.SSHPort}}}
	r := &state.Record{Name: name, Workload: "tiny", User: "root", Accelerator: "tcg", Spec: ccloudvm.Spec{VM: vm}}
	r.Image, err = store.Tiny(t.Context(), nil)
	require.NoError(t, err)
	d, err := m.Reserve(t.Context(), r)
	require.NoError(t, err)
	t.Cleanup(d.Close)
	key, err := m.PublicKey()
	require.NoError(t, errors.Join(err, d.MakeDisk(t.Context()), d.WriteSeed([]byte("#cloud-config\nmanage_etc_hosts: false\n"))))
	require.NoError(t, seed.Write(fileOf(m, name, "seed.iso"), seed.Seed{InstanceID: r.UUID, Hostname: name,
		UserData: []byte(vmtest.TinyUserData(key)), NetworkConfig: []byte("version: 2\nethernets: {eth0: {dhcp4: true}}\n")}))
	require.NoError(t, d.Save())
	_, err = d.Launch(t.Context())
	require.NoError(t, err)
	r.HostKey = vmtest.HostKey(t, netip.AddrPortFrom(r.Address, ccloudvm.DefaultSSHHostPort))
	require.NoError(t, d.Save())
	return &creation{Manager: m, draft: d, record: r, guest: newProvisioning(name, d, nil)}
}

func machineStatus(t *testing.T, m *instance.Manager, name string) (qemu.Status, error) {
	sockets, err := qemu.SocketDir(m.Layout.Dir(name))
	require.NoError(t, err)
	monitor, err := qemu.Dial(t.Context(), filepath.Join(sockets, "command.qmp"))
	require.NoError(t, err)
	defer monitor.Close()
	return monitor.Status(t.Context())
}
