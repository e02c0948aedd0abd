package compose

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

var (
	// blockDevice matches the usual names of disks, which nodes refuse to grant.
	blockDevice = lazyregexp.New(`^/dev/((s|v|h|xv)d[a-z]{1,2}\d*|(sr|loop|md|nbd|dm-|mmcblk)\d\w*|cdrom|dvd)$`)
	// commonDevice matches what every container has, and the socket of syslog.
	commonDevice = lazyregexp.New(`^/dev/(null|zero|full|u?random|log)$`)
)

// isMountedDevice reports whether the source of a bind mount is a device that needs a grant.
func isMountedDevice(name string) bool {
	return strings.HasPrefix(name, "/dev/") && !commonDevice.MatchString(name) && cluster.HostResource{Device: name}.Validate() == nil
}

func (s *service) devices() {
	for _, d := range s.Devices {
		k := s.key.at("devices", d.Source)
		if d.Target != "" && strings.Trim(d.Target, "rwm") == "" { // SOURCE:PERMISSIONS
			d.Target, d.Permissions = "", d.Target
		}
		if strings.Trim(d.Permissions, "rwm") != "" {
			s.t.refuse(k, "%.40q are not permissions; use r, rw or rwm, or the long syntax for a path with a colon", d.Permissions)
			continue
		}
		s.device(k, d.Source, cmp.Or(d.Target, d.Source), d.Permissions != "" && !strings.Contains(d.Permissions, "w"))
	}
	reserved := cmp.Or(s.Deploy.Resources.Reservations, &types.Resource{}).Devices
	for _, request := range reserved {
		s.request(s.key.at("deploy", "resources", "reservations", "devices"), request)
	}
	for _, request := range s.Gpus {
		request.Capabilities = []string{"gpu"}
		s.request(s.key.at("gpus"), request)
	}
	if s.Runtime == "nvidia" && len(reserved)+len(s.Gpus) == 0 { // in Docker, a request overrides the variable
		s.nvidiaRuntime()
	}
}

// device adds the need for a path below /dev, or for a CDI name.
func (s *service) device(k key, source, target string, readOnly bool) {
	r := cluster.HostResource{Device: path.Clean(source)}
	if target = path.Clean(target); target == r.Device {
		target = ""
	}
	vendor, class, name, cdi := r.CDI()
	switch err := r.Validate(); {
	case err != nil:
		s.t.refuse(k, "%s", strings.TrimPrefix(err.Error(), cluster.ErrInvalid.Error()+": "))
	case blockDevice.MatchString(r.Device):
		s.t.refuse(k, "%s is a disk, which cannot be granted; ask an operator to mount it and grant its directory", r.Device)
	case cdi && (target != "" || readOnly):
		s.t.refuse(k, "%s is a CDI device, which defines its own paths and permissions; write only its name, as both source and target if it has a colon", r.Device)
	case class == "gpu" && name == "all":
		s.gpus(k, vendor, "", allGPUs)
	default:
		s.needs = append(s.needs, need{
			key:     k,
			subject: r.Device,
			wanted:  r,
			pick:    first(func(g Grant) bool { _, inside := subpathIn(g.Device, r.Device); return inside }),
			use: func(g Grant) {
				subpath, _ := subpathIn(g.Device, r.Device)
				s.addDevice(k, cluster.Device{Grant: g.Name, Subpath: subpath, Target: target, ReadOnly: readOnly})
			},
		})
	}
}

// addDevice skips a repeated device. Files often list one under both volumes and devices.
func (s *service) addDevice(k key, d cluster.Device) {
	if !slices.Contains(s.spec.Devices, d) {
		s.from("devices", len(s.spec.Devices), k)
		s.spec.Devices = append(s.spec.Devices, d)
	}
}

// gpuCapabilities are those for which Docker chooses a GPU.
var gpuCapabilities = []string{"gpu", "nvidia", "compute", "compat32", "graphics", "utility", "video", "display"}

// allGPUs is compose-go's value for `count: all`.
const allGPUs = -1

// request translates a reservation of devices, or an entry of gpus.
func (s *service) request(k key, r types.DeviceRequest) {
	gpu := slices.ContainsFunc(r.Capabilities, func(c string) bool { return slices.Contains(gpuCapabilities, c) })
	switch {
	case r.Driver == "cdi" && len(r.IDs) == 0, r.Driver != "cdi" && !gpu:
		s.t.refuse(k, "names no device; write `capabilities: [gpu]` for a GPU, or `driver: cdi` with CDI names in device_ids")
	case len(r.IDs) > 0:
		for id := range strings.SplitSeq(strings.Join(r.IDs, ","), ",") {
			switch id = strings.TrimSpace(id); {
			case id == "":
				s.t.refuse(k, "has an empty id of a GPU; give an index such as 0, a UUID, or all")
			case r.Driver == "cdi" || strings.Contains(id, "="):
				s.device(k, id, id, false)
			case id == "all":
				s.gpus(k, r.Driver, "", allGPUs)
			default:
				s.gpus(k, r.Driver, id, 1)
			}
		}
	case r.Count < allGPUs || r.Count > maxNeeds:
		s.t.refuse(k, "%d is not a count of GPUs; give a number up to %d, or all", r.Count, maxNeeds)
	case r.Count != 0:
		s.gpus(k, r.Driver, "", int(r.Count))
	}
}

// nvidiaRuntime selects GPUs as NVIDIA's runtime does. Images for it set the variable to all.
func (s *service) nvidiaRuntime() {
	switch ids := *cmp.Or(s.Environment["NVIDIA_VISIBLE_DEVICES"], new("all")); ids {
	case "", "none", "void":
		s.ignore("runtime", "ignored, because NVIDIA_VISIBLE_DEVICES selects no GPU")
	default:
		s.request(s.key.at("runtime"), types.DeviceRequest{Driver: "nvidia", Capabilities: []string{"gpu"}, IDs: []string{ids}})
	}
}

// gpus adds the need for the GPU with an id, or else for a number of them. driver is a CDI vendor,
// its first label, or "" for any.
func (s *service) gpus(k key, driver, id string, count int) {
	vendor := cmp.Or(driver, "nvidia")
	if !strings.Contains(vendor, ".") {
		vendor += ".com"
	}
	wanted := cluster.HostResource{Device: vendor + "/gpu=" + cmp.Or(id, "all")}
	if !wanted.IsCDI() {
		s.t.refuse(k, "%.80q is not the name of a GPU; give a driver such as nvidia, and ids such as 0", wanted.Device)
		return
	}
	subject := "the request for a GPU"
	if id != "" {
		subject = "GPU " + id
	} else if count > 1 {
		subject = fmt.Sprintf("the request for %d GPUs", count)
	}
	s.needs = append(s.needs, need{
		key:     k,
		subject: subject,
		wanted:  wanted,
		pick:    func(grants []Grant) []Grant { return pickGPUs(grants, driver, id, count) },
		use:     func(g Grant) { s.addDevice(k, cluster.Device{Grant: g.Name}) },
	})
}

// pickGPUs returns the oldest grants that suffice. A grant of the name all cannot be counted or
// divided, so it meets any count, and no id.
func pickGPUs(grants []Grant, driver, id string, count int) (picked []Grant) {
	for _, g := range grants {
		vendor, class, name, _ := g.CDI()
		switch {
		case class != "gpu", driver != "" && !strings.HasPrefix(vendor+".", driver+"."), id != "" && name != id:
		case name == "all":
			return []Grant{g}
		case !slices.ContainsFunc(picked, func(other Grant) bool { return other.Device == g.Device }):
			if picked = append(picked, g); len(picked) == count {
				return picked
			}
		}
	}
	if count != allGPUs {
		return nil
	}
	return picked
}
