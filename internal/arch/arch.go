// Package arch lists what differs between the processor architectures that ciao runs on.
package arch

import (
	"debug/elf"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
)

// The names of the architectures, as in Go, Debian and OCI images.
const (
	AMD64 = "amd64"
	ARM64 = "arm64"
)

// Arch describes an architecture.
type Arch struct {
	Name  string
	Uname string        // its name in `uname -m`, RPM and QEMU
	ELF   []elf.Machine // of the programs that it runs, the 64-bit one first

	QEMU           string // the program that runs VMs
	QEMUPackage    Package
	Machine        string // QEMU's machine type
	MachineOptions string
	Console        string // the first serial port in Linux
	EnableKVM      string // what to do if /dev/kvm is missing

	// PC means that the machine has a BIOS, VGA and ISA devices, and hot-plugs by ACPI. Others boot
	// by UEFI only.
	PC bool

	EmulatedCPU    string // QEMU's -cpu under emulation
	EmulatedKernel string // arguments that Linux needs under emulation
	NoNesting      string // appended to EmulatedCPU, it removes virtualisation

	UEFI        []Firmware // where distributions install it
	UEFIPackage Package
	// MinMemoryMiB is what the firmware needs to load a kernel. With less, it waits in its shell.
	MinMemoryMiB int64

	// Debian's packages and files.
	Kernel, CloudKernel string
	Loader              string   // the dynamic linker
	BIOSPackages        []string // the boot loader for a BIOS
	EFILoader           string   // systemd-boot
	EFIDefault          string   // the file in /EFI/BOOT that the firmware starts
}

// Package is the name of a package in each family of distributions.
type Package struct{ Apt, DNF, Pacman string }

// Firmware is the code of a UEFI firmware, and the template of its variables.
type Firmware struct{ Code, Vars string }

// All returns the supported architectures.
func All() []Arch { return []Arch{amd64(), arm64()} }

func amd64() Arch {
	return Arch{
		Name: AMD64, Uname: "x86_64", ELF: []elf.Machine{elf.EM_X86_64, elf.EM_386},

		QEMU:        "qemu-system-x86_64",
		QEMUPackage: Package{"qemu-system-x86", "qemu-system-x86-core", "qemu-system-x86"},
		Machine:     "q35", MachineOptions: "usb=off,vmport=off", Console: "ttyS0", PC: true,
		EnableKVM: "enable virtualisation in the firmware setup, and load the module kvm_intel or kvm_amd",

		// la57=off: a guest with 5-level page tables walks one level more on each emulated miss.
		// fsrm=off goes with erms=off: newer QEMUs offer it, no real processor has it alone, and
		// Linux 6.1 then hangs before its first word.
		EmulatedCPU: "max,la57=off,erms=off,fsrm=off,smap=off,pku=off,mpx=off",
		// The check for timer interrupts fails on a busy host, and ends the boot. A kernel that
		// does not trust the TSC asks an emulated device whenever it reads the clock.
		EmulatedKernel: "no_timer_check tsc=reliable",
		// xlevel keeps the processor's name, by which a guest sees that it is emulated.
		NoNesting: ",svm=off,xlevel=0x80000008",

		UEFI: []Firmware{
			{"/usr/share/OVMF/OVMF_CODE_4M.fd", "/usr/share/OVMF/OVMF_VARS_4M.fd"},
			{"/usr/share/OVMF/OVMF_CODE.fd", "/usr/share/OVMF/OVMF_VARS.fd"},
			{"/usr/share/edk2/x64/OVMF_CODE.4m.fd", "/usr/share/edk2/x64/OVMF_VARS.4m.fd"},
		},
		UEFIPackage: Package{"ovmf", "edk2-ovmf", "edk2-ovmf"},

		Kernel: "linux-image-amd64", CloudKernel: "linux-image-cloud-amd64",
		Loader:       "/lib64/ld-linux-x86-64.so.2",
		BIOSPackages: []string{"syslinux", "syslinux-common"},
		EFILoader:    "systemd-bootx64.efi", EFIDefault: "BOOTX64.EFI",
	}
}

func arm64() Arch {
	return Arch{
		Name: ARM64, Uname: "aarch64", ELF: []elf.Machine{elf.EM_AARCH64, elf.EM_ARM},

		QEMU:        "qemu-system-aarch64",
		QEMUPackage: Package{"qemu-system-arm", "qemu-system-aarch64-core", "qemu-system-aarch64"},
		// On KVM, max is the version of the host's interrupt controller.
		Machine: "virt", MachineOptions: "usb=off,gic-version=max", Console: "ttyAMA0",
		EnableKVM: "the firmware must start Linux in hypervisor mode, which most arm64 cloud VMs do not offer",

		// Unlike max, it has neither pointer authentication nor SVE, which are slow to emulate.
		EmulatedCPU: "neoverse-n1",
		// Page table isolation would flush the emulated TLB in every system call.
		EmulatedKernel: "kpti=0",

		UEFI: []Firmware{
			{"/usr/share/AAVMF/AAVMF_CODE.fd", "/usr/share/AAVMF/AAVMF_VARS.fd"},
			{"/usr/share/edk2/aarch64/QEMU_EFI-pflash.raw", "/usr/share/edk2/aarch64/vars-template-pflash.raw"},
			{"/usr/share/edk2/aarch64/QEMU_CODE.fd", "/usr/share/edk2/aarch64/QEMU_VARS.fd"},
		},
		UEFIPackage:  Package{"qemu-efi-aarch64", "edk2-aarch64", "edk2-aarch64"},
		MinMemoryMiB: 256,

		Kernel: "linux-image-arm64", CloudKernel: "linux-image-cloud-arm64",
		Loader:    "/lib/ld-linux-aarch64.so.1",
		EFILoader: "systemd-bootaa64.efi", EFIDefault: "BOOTAA64.EFI",
	}
}

// Parse returns the architecture that a user named, such as arm64, aarch64 or x86-64. The empty
// name means this machine's.
func Parse(name string) (Arch, error) {
	if name == "" {
		name = runtime.GOARCH
	}
	plain := strings.ReplaceAll(strings.ToLower(name), "-", "_")
	for _, a := range All() {
		if plain == a.Name || plain == a.Uname {
			return a, nil
		}
	}
	return Arch{Name: name, Uname: name, QEMU: "qemu-system-" + name},
		fmt.Errorf("unsupported architecture %.40q: use amd64 or arm64", name)
}

// Of is [Parse] for a name that was checked. An unsupported architecture has only its names.
func Of(name string) Arch {
	a, _ := Parse(name)
	return a
}

// Host returns this machine's architecture.
func Host() Arch { return Of("") }

// Native reports whether it is this machine's architecture.
func (a Arch) Native() bool { return a.Name == runtime.GOARCH }

// OfELF returns the architecture that runs programs for an ELF machine.
func OfELF(machine elf.Machine) (Arch, bool) {
	for _, a := range All() {
		if slices.Contains(a.ELF, machine) {
			return a, true
		}
	}
	return Arch{}, false
}

// FindUEFI returns the firmware that is installed on this machine.
func (a Arch) FindUEFI() (Firmware, bool) {
	for _, f := range a.UEFI {
		if _, err := os.Stat(f.Code); err == nil {
			return f, true
		}
	}
	return Firmware{}, false
}

// FindEmulator returns the installed binfmt.d(5) file that has qemu-user run the architecture's
// programs.
func (a Arch) FindEmulator() (string, bool) {
	for _, suffix := range []string{"-static.conf", ".conf"} {
		path := "/usr/lib/binfmt.d/qemu-" + a.Uname + suffix
		if _, err := os.Stat(path); err == nil {
			return path, true
		}
	}
	return "", false
}

// BinfmtDir is where the kernel lists the emulators that are registered with it.
const BinfmtDir = "/proc/sys/fs/binfmt_misc"

// RegisteredEmulator returns the kernel's entry for the architecture's qemu-user, or "".
func (a Arch) RegisteredEmulator() string {
	entry, _ := os.ReadFile(BinfmtDir + "/qemu-" + a.Uname) // absent unless registered
	return string(entry)
}

// Setup returns the command that installs what ccloudvm needs for guests of the architecture.
func (a Arch) Setup() string {
	if a.Native() {
		return "ccloudvm setup"
	}
	return "ccloudvm setup --arch " + a.Name
}
