// Package intel translates the command-line words of Intel's ciao (docs/use/migrate.md).
package intel

import (
	"cmp"
	"fmt"
	"io"
	"strconv"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// Fields are the template fields whose names differ from ours by more than letter case.
var Fields = map[string]string{
	"Status":             "state",
	"TenantID":           "tenant",
	"NodeID":             "node",
	"InstanceID":         "instance",
	"SSHIP":              "ssh.host",
	"SSHPort":            "ssh.port",
	"CreateTime":         "created",
	"Timestamp":          "time",
	"ExternalIP":         "address",
	"PoolName":           "pool",
	"Value":              "limit",
	"Usage":              "used",
	"VarianceController": "controller_variance",
	"VarianceScheduler":  "scheduler_variance",
	"VarianceLauncher":   "launcher_variance",
}

var quotas = map[string]string{
	"tenant-instances-quota":         api.QuotaInstances,
	"tenant-vcpu-quota":              api.QuotaVCPUs,
	"tenant-mem-quota":               api.QuotaMemoryMiB,
	"tenant-storage-quota":           api.QuotaDiskMiB, // in GiB there
	"tenant-volumes-quota":           api.QuotaVolumes,
	"tenant-images-quota":            api.QuotaImages,
	"tenant-external-ips-quota":      api.QuotaExternalIPs,
	"tenant-vcpu-per-instance-limit": api.QuotaInstanceVCPUs,
	"tenant-mem-per-instance-limit":  api.QuotaInstanceMemoryMiB,
}

// Quota translates a quota's name and value. It returns ours unchanged.
func Quota(name, value string, stderr io.Writer) (string, string, error) {
	ours, known := quotas[name]
	switch {
	case name == "tenant-volume-size-limit":
		return "", "", terminal.Usage("ciao has no limit for one volume; use %s, which limits all disks and volumes of a tenant", api.QuotaDiskMiB)
	case !known:
		return name, value, nil
	case ours == api.QuotaDiskMiB && value != "unlimited":
		gib, err := strconv.ParseUint(value, 10, 40)
		if err != nil {
			return "", "", terminal.Usage("%s is %q; it must be a whole number of GiB, or unlimited", name, value)
		}
		value = strconv.FormatUint(gib<<10, 10)
	}
	terminal.Notes(stderr)(fmt.Sprintf("%s is the quota %s here", name, ours))
	return ours, value, nil
}

// Volume holds the flags that Intel's `create volume` has and ours lacks.
type Volume struct{ name, source, sourceType string }

// Flags returns the flags that fill v.
func (v *Volume) Flags() []cli.Flag {
	return []cli.Flag{
		&cli.StringFlag{Name: "name", Destination: &v.name, Usage: "its `NAME`, as in Intel's ciao: --size is then in GiB, and 1 by default"},
		&cli.StringFlag{Name: "source", Destination: &v.source, Usage: "copy this `SOURCE`, as --image or --volume does"},
		&cli.StringFlag{Name: "source-type", Destination: &v.sourceType, Usage: "`TYPE` of --source: image (default) or volume"},
	}
}

var wholeNumber = lazyregexp.New(`^[1-9][0-9]*$`)

// Apply adds the flags to a request. If any is set, size has Intel's unit and default.
func (v Volume) Apply(request *api.CreateVolume, size *string, stderr io.Writer) error {
	switch {
	case v == Volume{}:
		return nil
	case v.name != "" && request.Name != "":
		return terminal.Usage("name the volume once: as the argument, or with --name")
	case v.source == "" && v.sourceType != "":
		return terminal.Usage("--source-type needs --source")
	case v.source == "":
	case request.Image != "" || request.Volume != "":
		return terminal.Usage("use only one of --source, --image and --volume")
	case v.sourceType == "volume":
		request.Volume = v.source
	case v.sourceType == "image" || v.sourceType == "":
		request.Image = v.source
	default:
		return terminal.Usage("--source-type is %q; use image or volume", v.sourceType)
	}
	request.Name = cmp.Or(request.Name, v.name)
	if request.Image == "" && request.Volume == "" {
		*size = cmp.Or(*size, "1")
	}
	if wholeNumber.MatchString(*size) {
		*size += "GiB"
		terminal.Notes(stderr)("the size is " + *size)
	}
	return nil
}

// TraceLabel is the key of the label that marks a batch for `ciao show trace`.
const TraceLabel = "trace"

var bareLabel = lazyregexp.New(`^[\pL\pN_.-]+$`)

// TraceLabels turns Intel's --label LABEL into trace=LABEL. With several, a bare word is more
// likely a mistake, so it is left to be refused.
func TraceLabels(labels []string, stderr io.Writer) []string {
	if len(labels) != 1 || !bareLabel.MatchString(labels[0]) {
		return labels
	}
	terminal.Notes(stderr)(fmt.Sprintf("--label %[1]s sets the label %[2]s=%[1]s, for `ciao show trace %[1]s`", labels[0], TraceLabel))
	return []string{TraceLabel + "=" + labels[0]}
}
