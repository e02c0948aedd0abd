package image

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/internal/arch"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
	"github.com/ciaocloud/ciao/templates"
)

// Recipe says what an image is built from. Equal recipes give one image.
type Recipe struct {
	Suite    string   `json:"suite"`              // Debian suite, such as "bookworm"
	Packages []string `json:"packages,omitempty"` // beyond the base's own
	// Boots gives the disk a boot loader for BIOS and for UEFI, and a root file system that grows
	// with the disk, for whoever does not give the kernel from outside.
	Boots bool `json:"boots,omitempty"`
	// Arch is "amd64" or "arm64"; "" means this machine's. arm64 has no BIOS.
	Arch string `json:"arch,omitempty"`
}

// recipeVersion changes whenever the same recipe gives another image although its scripts are the
// same.
const recipeVersion = 1

// base are the packages of every built image: a system that cloud-init can set up and that SSH can
// enter.
func base(a arch.Arch) []string {
	return []string{
		"systemd-sysv", "systemd-resolved", "dbus", "udev", "kmod", "libpam-systemd",
		a.Kernel, // the generic kernel: has 9p and virtiofs
		"cloud-init", "openssh-server", "sudo", "ca-certificates", "e2fsprogs", "iproute2", "netbase",
		"klibc-utils", "lz4", "cpio", "xz-utils", // for the initramfs
		"bash-completion", "curl", "less", "procps",
	}
}

// developerTools are added to the images of development VMs. Disks that boot by themselves are for
// clusters, and stay small.
func developerTools() []string { return []string{"git", "nano", "rsync", "vim-tiny"} }

var (
	suiteName   = lazyregexp.New(`^[a-z][a-z0-9-]*$`)
	packageName = lazyregexp.New(`^[a-z0-9][a-z0-9+.-]+$`) // Debian Policy 5.6.1
)

// check refuses what would be more than names in the arguments of another program.
func (r Recipe) check() error {
	if !suiteName.MatchString(r.Suite) {
		return fmt.Errorf("%q is not the name of a Debian suite", r.Suite)
	}
	_, err := arch.Parse(r.Arch)
	errs := []error{err}
	for i, p := range r.Packages {
		if !packageName.MatchString(p) {
			errs = append(errs, fmt.Errorf("packages[%d]: %q is not the name of a Debian package", i, p))
		}
	}
	return errors.Join(errs...)
}

// Name is the name of the image. It includes any architecture but amd64, so that a search by
// name cannot confuse them, not even in releases that know only amd64.
func (r Recipe) Name() string {
	return strings.TrimSuffix("debian-"+r.Suite+"-"+storedArch(arch.Of(r.Arch)), "-")
}

// normal returns the recipe with its packages sorted, each once.
func (r Recipe) normal() Recipe {
	r.Packages = slices.Compact(slices.Sorted(slices.Values(r.Packages)))
	return r
}

// Digest names everything that decides what is built, but for the versions of the packages: those
// are what the archive has on that day. It is empty if one of the user's templates is broken;
// [Store.Build] says how.
func (r Recipe) Digest() string {
	digest, _ := r.digest()
	return digest
}

func (r Recipe) digest() (string, error) {
	scripts, err := r.scripts()
	if err != nil {
		return "", err
	}
	stored := r.normal()
	stored.Arch = storedArch(arch.Of(r.Arch))
	b, err := json.Marshal(struct {
		Version  int
		Recipe   Recipe
		Base     []string
		Excluded []string
		Scripts  []string
		Append   string
	}{recipeVersion, stored, r.base(), excluded(), scripts, r.appendFor("/dev/vda")})
	if err != nil {
		return "", err
	}
	sum := sha256.Sum256(b)
	return "recipe:" + hex.EncodeToString(sum[:16]), nil
}

// appendFor is the kernel command line of a built image with its root on a device. noinit_itable:
// the disk is new and sparse, so there is nothing in its inode tables to be cleared in the
// background.
func (r Recipe) appendFor(root string) string {
	return "root=" + root + " rw rootfstype=ext4 rootflags=noinit_itable console=" + arch.Of(r.Arch).Console + " quiet nowatchdog mitigations=off net.ifnames=0 " +
		"ds=nocloud systemd.show_status=false fsck.mode=skip"
}

// bootPackages make the boot partition of a disk.
func bootPackages(a arch.Arch) []string {
	return slices.Concat([]string{"mtools"}, a.BIOSPackages, []string{"systemd-boot-efi"})
}

func (r Recipe) base() []string {
	a := arch.Of(r.Arch)
	if r.Boots {
		return slices.Concat(base(a), bootPackages(a), []string{"fdisk", "cloud-guest-utils"})
	}
	return append(base(a), developerTools()...)
}

// scripts are those of mmdebstrap's hooks that make the disk, in their order. The first runs before
// the kernel is installed.
func (r Recipe) scripts() ([]string, error) {
	names, root := []string{"prepare.sh", "configure.sh", "quick.sh", "kernel.sh", "disk.sh"}, "/dev/vda"
	if r.Boots {
		names, root = []string{"prepare.sh", "configure.sh", "quick.sh", "kernel.sh", "grow.sh", "boot-disk.sh"}, "/dev/vda2"
	}
	stages, err := templates.Read("images/debian/stages.py")
	if err != nil {
		return nil, err
	}
	data := struct {
		Recipe
		Arch           arch.Arch
		Append, Stages string
	}{r, arch.Of(r.Arch), r.appendFor(root), stages}
	scripts := make([]string, len(names))
	for i, name := range names {
		if scripts[i], err = templates.Render("images/debian/"+name, data); err != nil {
			return nil, err
		}
	}
	return scripts, nil
}

// excluded are the parts of packages that no development machine reads, and drivers for devices
// that no QEMU gives it. (Input stays: the power button is an input device.)
func excluded() []string {
	list := []string{
		"path-exclude=/usr/share/doc/*", "path-include=/usr/share/doc/*/copyright", "path-exclude=/usr/share/man/*",
		"path-exclude=/usr/share/info/*", "path-exclude=/usr/share/locale/*", "path-exclude=/usr/share/lintian/*",
		"path-exclude=/lib/modules/*/kernel/sound/*",
	}
	for _, d := range []string{"gpu", "media", "infiniband", "net/wireless", "iio", "staging", "isdn", "net/ethernet", "usb", "hwmon", "platform",
		"video", "bluetooth", "accel", "comedi", "edac", "mmc", "mtd", "memstick", "power", "thunderbolt"} {
		list = append(list, "path-exclude=/lib/modules/*/kernel/drivers/"+d+"/*")
	}
	return list
}
