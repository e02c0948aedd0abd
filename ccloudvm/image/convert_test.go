package image_test

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm/image"
	"github.com/ciaocloud/ciao/internal/require"
)

// Each script turns d.raw into the file "in".
func TestFetchConverts(t *testing.T) {
	const to = "qemu-img convert -f raw -O "
	for _, c := range []struct {
		name, script string
		refusal      error
		text         string
	}{
		{name: "VMDK", script: to + "vmdk d.raw in"},
		{name: "VDI", script: to + "vdi d.raw in"},
		{name: "VHD", script: to + "vpc -o force_size d.raw in"},
		{name: "VHDX", script: to + "vhdx d.raw in"},
		{name: "OVA", script: to + "vmdk -o subformat=streamOptimized d.raw d.vmdk; touch d.ovf; tar -cf in d.ovf d.vmdk"},
		{name: "qcow2.xz", script: to + "qcow2 d.raw d; xz -0 < d > in"},
		{name: "tar.gz", script: "tar -Sczf in d.raw"},
		{name: "zst", script: "yes | head -c 512 > d.raw; echo KLUv/QRYTQAAEHkKAQD7qQ4LIPWM5Q== | base64 -d > in"},
		{name: "bz2", script: "yes | head -c 512 > d.raw; echo QlpoOTFBWSZTWfINR4wAAP/AgAAQACAgADCAKmkAQBxdyRThQkPINR4w | base64 -d > in"},
		{"cut short", "xz -0 < d.raw | head -c 100 > in", image.ErrNoImage, "is complete"},
		{"two disks", "cp d.raw e.raw; tar -cf in d.raw e.raw", image.ErrNoImage, "tar -xf"},
		{"zip", `printf 'PK\3\4' > in; truncate -s 512 in`, image.ErrNoImage, "unzip"},
		{"VMDK descriptor", to + "vmdk -o subformat=monolithicFlat d.raw in", image.ErrNoImage, "qemu-img convert"},
		{"one extent of a VMDK", to + "vmdk -o subformat=twoGbMaxExtentSparse d.raw d.vmdk; mv d-s001.vmdk in", image.ErrUnsafe, "qemu-img convert"},
		{"VMDK with a parent", to + "vmdk d.raw d.vmdk; qemu-img create -f vmdk -F vmdk -b $PWD/d.vmdk in", image.ErrUnsafe, "qemu-img convert"},
		{"differencing VHD", to + `vpc d.raw in; printf '\4' | dd of=in bs=1 seek=63 conv=notrunc`, image.ErrUnsafe, "qemu-img convert"},
		{"compressed overlay", "qemu-img create -f qcow2 -F raw -b $PWD/d.raw d; gzip < d > in", image.ErrUnsafe, "qemu-img convert"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			store, dir := open(t), t.TempDir()
			shell := func(script string) {
				t.Helper()
				cmd := exec.Command("sh", "-ec", script)
				cmd.Dir = dir
				if out, err := cmd.CombinedOutput(); err != nil {
					t.Fatalf("%s: %v: %s", script, err, out)
				}
			}
			shell("seq 9999 > d.raw; truncate -s 1M d.raw; " + c.script)
			in, err := os.ReadFile(filepath.Join(dir, "in"))
			require.NoError(t, err)
			sum := fmt.Sprintf("%x", sha256.Sum256(in))
			// Earlier releases stored such files unconverted.
			require.NoError(t, os.WriteFile(filepath.Join(store.Dir, "blobs", "sha256-"+sum), in, 0o444))

			img, err := store.Fetch(t.Context(), image.Source{URL: "file://" + dir + "/in", Digest: "sha256:" + sum}, nil)
			if !errors.Is(err, c.refusal) || !strings.Contains(fmt.Sprint(err), c.text) {
				t.Fatalf("Fetch = %v, want %v with %q", err, c.refusal, c.text)
			}
			if err == nil {
				shell("qemu-img compare -f raw -F " + img.Format + " d.raw " + img.Disk)
			}
			if left, _ := os.ReadDir(filepath.Join(store.Dir, "partial")); len(left) > 0 {
				t.Errorf("left %v", left)
			}
		})
	}
}
