package workload

import (
	"cmp"
	"fmt"
	"path"
	"strings"

	"github.com/ciaocloud/ciao/internal/arch"
)

// Uname is the guest's architecture as `uname -m` prints it.
func (w Workspace) Uname() string { return arch.Of(w.Arch).Uname }

// chooseArch returns the requested architecture, or else that of the files, or else the host's. A
// file that names one supports no other.
func chooseArch(chain []*level, requested string) (arch.Arch, error) {
	for _, l := range chain {
		if l.spec.VM.Arch == "" {
			continue
		}
		named, err := arch.Parse(l.spec.VM.Arch)
		if requested = cmp.Or(requested, named.Name); err == nil && named.Name != arch.Of(requested).Name {
			err = fmt.Errorf("this workload is only for %s: choose another one for %s", named.Name, requested)
		}
		if err != nil {
			return named, Problems{{l.origins["vm.arch"], "vm.arch", err.Error()}}
		}
	}
	return arch.Parse(requested)
}

// setArch records the architecture in the spec. It refuses an image whose file name shows that it
// would never boot, unless a file vouches for it with vm.arch.
func (w *Workload) setArch(a arch.Arch) error {
	file := path.Base(w.Spec.BaseImageURL)
	names := func(a arch.Arch) bool { return strings.Contains(file, a.Name) || strings.Contains(file, a.Uname) }
	for _, other := range arch.All() {
		if w.Spec.VM.Arch == "" && names(other) && !names(a) {
			return Problems{{w.Origins["base_image_url"], "base_image_url", fmt.Sprintf(
				"names an image for %s, but the VM is %s: use an image for %[2]s, or set vm.arch to the image's architecture", other.Name, a.Name)}}
		}
	}
	w.Spec.VM.Arch = a.Name
	if a.Name == arch.AMD64 && a.Native() {
		w.Spec.VM.Arch = "" // equal to the specs of existing instances
	}
	return nil
}
