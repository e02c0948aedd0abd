package config

import (
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

var cpuModelName = lazyregexp.New(`^[a-z0-9][a-z0-9_.-]{0,63}$`)

// validateCPUModel checks what it can without QEMU, whose list of models differs between nodes.
func (l Launcher) validateCPUModel(problems *cluster.Problems) {
	name := strings.ToLower(l.CPUModel)
	level := slices.Contains([]string{"x86-64-v2", "x86-64-v2-aes", "x86-64-v3", "x86-64-v4"}, name)
	problems.AddIf(name != "" && !level && (strings.HasPrefix(name, "x86") || !cpuModelName.MatchString(name)), "launcher.cpu_model",
		"%q is not a CPU model; use host, x86-64-v2, x86-64-v2-AES, x86-64-v3, x86-64-v4 or one name from `qemu-system-x86_64 -cpu help`", l.CPUModel)
}
