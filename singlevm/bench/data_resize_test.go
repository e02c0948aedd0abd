package bench

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/node/driver/container"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/singlevm"
)

// resizeContainer compares the commands of ciao and Docker. Both end when the limit applies.
func (d dataCluster) resizeContainer() {
	keeper := must(d.tenant.Instance(d.Context(), "keeper"))(d)
	users := filepath.Join(singlevm.DefaultDirectory, "users")
	d.Setenv(client.EnvController, d.tenant.Address())
	d.Setenv(client.EnvCA, filepath.Join(users, "ca.pem"))
	d.Setenv(client.EnvClientCert, filepath.Join(users, "admin.pem"))
	d.Setenv(client.EnvTenant, keeper.Tenant)
	var took medians
	size := keeper.MemoryMiB
	for d.Loop() {
		for range repeats {
			size += 2
			took.add("ms", d.m.run(d.m.program("ciao"), "update", "instance", keeper.ID, "--memory-mib", fmt.Sprint(size)).Seconds()*1000)
			limit := fmt.Sprint(size+1, "m")
			took.add("bare-ms", d.m.run("docker", "update", "--memory", limit, "--memory-swap", limit, container.Name(keeper.Node, keeper.ID)).Seconds()*1000)
		}
	}
	took.ratio("x-of-bare", "ms", "bare-ms")
	took.report(d.B)
}

// printsSizes makes a guest print the sectors of its root disk after each change.
const printsSizes = `#cloud-config
bootcmd:
- |
  uevent sh -c 'read size </sys/block/vda/size; echo "sectors $size." >/dev/console' &
`

// resizeDisk times the growth of a root disk until the guest prints the new size, beside QEMU's
// block_resize in a bare machine.
func (d dataCluster) resizeDisk() {
	ctx := d.Context()
	workload := api.CreateWorkload{
		Name: "sizes", Kind: cluster.KindVM, Image: "tiny", CloudInit: printsSizes, Requirements: api.Requirements{VCPUs: 1, MemoryMiB: 128},
	}
	must(d.tenant.CreateWorkload(ctx, workload))(d)
	vm := d.launch(api.CreateInstances{Workload: workload.Name})
	defer d.remove(vm)
	ours := filepath.Join(singlevm.DefaultDirectory, "launcher", "instances", vm.ID, "vm", "output")
	directory, machines := d.TempDir(), newBareVM(d.B)
	process, socket, err := machines.start(ctx, directory, machines.free(), printsSizes)
	require.NoError(d, err)
	defer func() { must(process.Stop(ctx, socket, qemu.Limits{Quit: 10 * time.Second}))(d) }()
	monitor := must(qemu.Dial(ctx, socket))(d)
	defer monitor.Close()
	bare := filepath.Join(directory, bareConsole)
	await := func(console, words string) { // machinetest.Eventually polls too slowly
		for begun := time.Now(); !strings.Contains(string(must(os.ReadFile(console))(d)), words); time.Sleep(time.Millisecond) {
			if time.Since(begun) > commandLimit {
				d.Fatalf("%s does not have %q", console, words)
			}
		}
	}
	await(ours, "is up after")
	await(bare, "is up after")

	var took medians
	size := int64(2048)
	for d.Loop() {
		for range repeats {
			size++
			words := fmt.Sprintf("sectors %d.", size<<20/512)
			begun := time.Now()
			resized := must(d.tenant.ResizeInstance(ctx, vm.ID, api.ResizeInstance{DiskMiB: size}))(d)
			await(ours, words)
			took.add("ms", time.Since(begun).Seconds()*1000)
			must(d.tenant.AwaitResized(ctx, resized))(d)

			begun = time.Now()
			require.NoError(d, monitor.Resize(ctx, "disk0", size<<20))
			await(bare, words)
			took.add("bare-ms", time.Since(begun).Seconds()*1000)
		}
	}
	took.ratio("x-of-bare", "ms", "bare-ms")
	took.report(d.B)
}
