package compose

import (
	"cmp"
	"errors"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// service is a Compose service that is being translated.
type service struct {
	types.ServiceConfig
	t     *translator
	key   key
	spec  cluster.WorkloadSpec
	entry config.Service
	// origins maps list items of the workload, such as ports[0], to their Compose keys.
	origins map[string]key

	publish publishing
	needs   []need
}

func (s *service) refuse(name, format string, args ...any) {
	s.t.refuse(s.key.at(strings.Split(name, ".")...), format, args...)
}

// ignore notes that the value of a key has no effect.
func (s *service) ignore(name, why string) {
	s.t.note(s.key.at(strings.Split(name, ".")...), name, why)
}

// from records the Compose key of the next item of a workload's list.
func (s *service) from(list string, n int, k key) { s.origins[fmt.Sprintf("%s[%d]", list, n)] = k }

func (t *translator) addService(name string) {
	s := &service{ServiceConfig: t.Services[name], t: t, key: key{"services", name}, origins: map[string]key{}}
	if s.Deploy == nil {
		s.Deploy = &types.DeployConfig{}
	}
	s.spec.Kind = cluster.KindContainer
	s.entry = config.Service{
		Name:      t.serviceNames[name],
		Workload:  t.serviceNames[name],
		Project:   t.name,
		Count:     new(s.GetScale()),
		DependsOn: s.dependencies(),
	}
	s.image()
	s.process()
	s.security()
	s.network()
	s.secrets()
	s.configs()
	s.mounts()
	s.devices()
	s.watches()
	s.resources()
	s.health()
	s.restart()
	s.extension()
	s.useGrants() // after x-ciao, which may name a node
	s.update()
	s.ports() // after the routes, which replace some
	s.spec = s.spec.WithDefaults()
	s.validate()
	s.refuseWithheld()
	workload := config.Workload{Name: s.entry.Name, Visibility: cluster.Private, Spec: s.spec}
	t.out.Files.AddService(workload, s.entry, func(ours string) string { return t.locate(s.origin(ours)).String() })
}

func (s *service) process() {
	spec := &s.spec
	spec.Command, spec.Entrypoint = nonEmpty(s.Command), s.Entrypoint
	if s.Entrypoint != nil && strings.Join(s.Entrypoint, "") == "" {
		spec.Entrypoint = []string{""}
	}
	variables := s.Environment.ToMapping()
	if s.addProxy(variables); len(variables) > 0 {
		spec.Environment = variables
	}
	for _, name := range sorted(s.Environment) {
		if s.Environment[name] == nil && cluster.ValidVariableName(name) {
			spec.UnsetEnvironment = append(spec.UnsetEnvironment, name)
		}
	}
	spec.TTY, spec.StdinOpen = s.Tty, s.StdinOpen
	if s.WorkingDir != "" {
		spec.Directory = path.Clean(s.WorkingDir)
	}
	spec.User, spec.Groups = strings.Trim(s.User, ":"), nonEmpty(s.GroupAdd)
	if strings.HasPrefix(s.User, ":") && spec.User != "" {
		spec.User = "0" + s.User
	}
	spec.Init, spec.ReadOnly = s.Init != nil && *s.Init, s.ReadOnly
	spec.StopSignal = signal(s.StopSignal)
	if s.StopGracePeriod != nil {
		// In a workload, zero selects the default.
		spec.StopGrace = min(max(cluster.Duration(*s.StopGracePeriod), cluster.Duration(time.Millisecond)), cluster.MaxStopGrace)
		if cluster.Duration(*s.StopGracePeriod) > cluster.MaxStopGrace {
			s.ignore("stop_grace_period", "shortened to "+cluster.MaxStopGrace.String()+", the longest that a node waits")
		}
	}
}

// signal normalizes a signal name; Docker also accepts numbers, and names without SIG.
func signal(text string) cluster.Signal {
	if text == "" {
		return ""
	}
	for name := range strings.FieldsSeq("HUP INT QUIT ABRT KILL USR1 USR2 ALRM TERM WINCH PWR RTMIN+3") {
		if s := cluster.Signal("SIG" + name); strconv.Itoa(int(s.Number())) == text {
			return s
		}
	}
	return cluster.Signal("SIG" + strings.TrimPrefix(strings.ToUpper(text), "SIG"))
}

func nonEmpty(list []string) []string {
	if len(list) == 0 {
		return nil
	}
	return list
}

func (s *service) security() {
	spec := &s.spec
	spec.Privileged, spec.NewPrivileges = s.Privileged, true
	// In Docker, privileged and cap_add outrank cap_drop.
	plain := func(name string) string { return strings.TrimPrefix(strings.ToUpper(name), "CAP_") }
	drop := slices.DeleteFunc(slices.Clone(s.CapDrop), func(name string) bool {
		return s.Privileged || slices.ContainsFunc(s.CapAdd, func(added string) bool { return plain(added) == plain(name) })
	})
	if len(s.CapAdd)+len(drop) > 0 {
		spec.Capabilities = &cluster.Capabilities{Add: nonEmpty(s.CapAdd), Drop: nonEmpty(drop)}
	}
	for _, option := range s.SecurityOpt {
		k := s.key.at("security_opt", option)
		name, value, _ := strings.Cut(strings.Replace(option, ":", "=", 1), "=")
		forbid, err := strconv.ParseBool(cmp.Or(value, "true"))
		switch {
		case name == "no-new-privileges" && err == nil:
			spec.NewPrivileges = !forbid
		case name == "label" || value == "unconfined" || value == "docker-default" || value == "builtin":
			s.t.note(k, option, "ignored; containers keep the nodes' security profiles unless they are privileged")
		default:
			s.t.refuse(k, "%.60q needs a profile on the host; remove it, or use a VM", option)
		}
	}
	if !slices.Contains([]string{"", "default", "runc", "nvidia"}, s.Runtime) {
		s.refuse("runtime", "%.60q is not available; use runc, or nvidia for a GPU, or run this service in a VM", s.Runtime)
	}
	for name, value := range map[string]string{"ipc": s.Ipc, "cgroup": s.Cgroup, "isolation": s.Isolation} {
		if !slices.Contains([]string{"", "private", "shareable", "runc", "default"}, value) {
			s.refuse(name, "%.60q %s", value, needsHost)
		}
	}
}

// health follows Docker: without a test, the other keys adjust the image's check.
func (s *service) health() {
	h := cmp.Or(s.HealthCheck, &types.HealthCheckConfig{})
	duration := func(d *types.Duration) cluster.Duration { return cluster.Duration(*cmp.Or(d, new(types.Duration))) }
	check := cluster.Health{
		Interval:    duration(h.Interval),
		Timeout:     duration(h.Timeout),
		Retries:     int(min(*cmp.Or(h.Retries, new(uint64)), 1<<30)),
		StartPeriod: duration(h.StartPeriod),
		NoRestart:   true,
	}
	var command []string
	switch {
	case h.Disable || len(h.Test) > 0 && h.Test[0] == "NONE":
		return
	case len(h.Test) == 0:
		check.FromImage = true
	case h.Test[0] == "CMD" && len(h.Test) > 1:
		command = h.Test[1:]
	case h.Test[0] == "CMD-SHELL" && len(h.Test) > 1:
		command = append([]string{"/bin/sh", "-c"}, h.Test[1:]...)
	default:
		s.refuse("healthcheck.test", "must be CMD or CMD-SHELL and a command, or NONE; or write the command as one string")
		return
	}
	// Inherit adds Docker's defaults, and clamps the values to our bounds.
	filled := check.Inherit(cluster.Health{Command: command})
	if check.FromImage {
		filled.Interval *= min(check.Interval, 1)
		filled.Timeout *= min(check.Timeout, 1)
		filled.Retries *= min(check.Retries, 1)
	}
	s.spec.Health = &filled
}

func (s *service) restart() {
	name := "restart"
	policy, attempts, _ := strings.Cut(s.Restart, ":")
	if p := s.Deploy.RestartPolicy; p != nil {
		name, policy = "deploy.restart_policy.condition", cmp.Or(p.Condition, "any")
	}
	switch policy {
	case "", "no", "none", "false":
		s.spec.OnExit = cluster.StayExited
	case "always", "unless-stopped", "any":
		s.spec.OnExit = cluster.RestartAlways
	case "on-failure":
		if s.spec.OnExit = cluster.RestartOnFailure; attempts != "" {
			s.ignore("restart", unlimitedRestarts)
		}
	default:
		s.refuse(name, "%.40q is not a restart policy; use no, always, unless-stopped or on-failure", policy)
	}
	// Files often give all services one policy, through an anchor.
	for other := range s.t.Services {
		awaited := s.t.Services[other].DependsOn[s.Name].Condition == types.ServiceConditionCompletedSuccessfully
		if awaited && s.spec.OnExit == cluster.RestartAlways {
			s.spec.OnExit = cluster.RestartOnFailure
			s.t.note(s.key.at("restart"), s.Name, "restarts only after a failure, because another service waits for it to complete")
		}
	}
}

func (s *service) update() {
	u, ours := cmp.Or(s.Deploy.UpdateConfig, &types.UpdateConfig{}), &s.entry.Update
	// With 0s, the controller still watches the update as a whole; see ADR 145.
	ours.Stable = new(cluster.Duration(max(u.Monitor, u.Delay)))
	if u.Parallelism != nil { // 0 is all at once
		ours.Parallel = max(1, int(min(cmp.Or(*u.Parallelism, 1<<30), uint64(*s.entry.Count))))
	}
	lasting := slices.ContainsFunc(s.spec.Volumes, func(v cluster.VolumeSpec) bool { return !v.Ephemeral })
	writable := slices.ContainsFunc(s.spec.Volumes, func(v cluster.VolumeSpec) bool { return !v.ReadOnly })
	writesNode := slices.ContainsFunc(s.spec.HostMounts, func(m cluster.HostMount) bool { return !m.ReadOnly })
	switch {
	case u.FailureAction == "rollback":
		ours.OnFailure = cluster.RollBackOnFailure
	case u.FailureAction == "continue":
		s.ignore("deploy.update_config.failure_action", "a failed update pauses instead of continuing")
		fallthrough
	case u.FailureAction == "pause", u.FailureAction == "" && (writable || writesNode):
		ours.OnFailure = cluster.PauseOnFailure
	case u.FailureAction != "":
		s.refuse("deploy.update_config.failure_action", "%.40q is not known; use pause or rollback", u.FailureAction)
	}
	if u.Order == "start-first" && lasting {
		s.ignore("deploy.update_config.order", "ignored; an instance with volumes stops before its successor starts")
	} else if u.Order == "start-first" && (writesNode || len(s.spec.Devices) > 0) {
		s.ignore("deploy.update_config.order", "ignored; an instance with devices or a writable granted directory stops before its successor starts")
	} else if u.Order == "start-first" {
		s.spec.Drain = cluster.StartFirst
	}
	// Docker has no deadline. This one leaves time for a pull or a migration, and for the check.
	h := s.spec.Health.WithDefaults()
	ours.Deadline = min(max(cluster.Duration(time.Hour), h.StartPeriod+cluster.Duration(h.Retries)*h.Interval), cluster.Duration(24*time.Hour))
}

// validate reports what the cluster would refuse, at the Compose keys.
func (s *service) validate() {
	e := s.entry
	spec := cluster.ServiceSpec{Project: e.Project, Count: *e.Count, Labels: e.Labels, Update: e.Update, OnLost: e.OnLost, Aliases: e.Aliases, DependsOn: e.DependsOn}
	for _, err := range []error{s.spec.Validate(), spec.Validate()} {
		problems, _ := errors.AsType[cluster.Problems](err)
		for _, p := range problems {
			if p.Path != "image" || s.spec.Image != "" { // a missing one is reported already
				s.t.refuse(s.origin(p.Path), "%s", p.Problem)
			}
		}
	}
}

// composeKeys maps workload keys to the Compose keys that they may come from, where the names
// differ.
var composeKeys = map[string]string{
	"aliases":                        "networks",
	"capabilities":                   "cap_add cap_drop",
	"capabilities.drop":              "cap_drop",
	"count":                          "scale deploy.replicas",
	"directory":                      "working_dir",
	"files":                          "volumes configs",
	"groups":                         "group_add",
	"health":                         "healthcheck",
	"health.command":                 "healthcheck.test",
	"host_mounts":                    "volumes",
	"hosts":                          "extra_hosts",
	"image":                          "image build",
	"labels":                         "x-ciao.labels",
	"on_lost":                        "x-ciao.on_lost",
	"snapshot":                       "x-ciao.snapshot",
	"requirements":                   "x-ciao deploy.resources",
	"requirements.limits.memory_mib": "mem_limit deploy.resources.limits.memory",
	"requirements.limits.vcpus":      "cpus cpu_quota cpu_count deploy.resources.limits.cpus",
	"requirements.memory_mib":        "mem_reservation deploy.resources.reservations.memory mem_limit deploy.resources.limits.memory",
	"requirements.pids":              "pids_limit deploy.resources.limits.pids",
	"requirements.vcpus":             "deploy.resources.reservations.cpus cpus deploy.resources.limits.cpus",
	"secret_targets":                 "secrets",
	"security_groups":                "x-ciao.security_groups",
	"shm_mib":                        "shm_size",
	"stop_grace":                     "stop_grace_period",
	"unset_environment":              "environment",
	"update":                         "deploy.update_config",
}

var indexes = lazyregexp.New(`\[.*`)

// origin returns the Compose key that a workload key, such as ports[0].published, was derived from.
func (s *service) origin(ours string) key {
	if item, _, _ := strings.Cut(ours, "."); s.origins[item] != nil {
		return s.origins[item]
	}
	ours = indexes.ReplaceAllString(ours, "")
	for above := ours; above != ""; above = above[:max(0, strings.LastIndex(above, "."))] {
		for name := range strings.FieldsSeq(composeKeys[above]) {
			if k := s.key.at(strings.Split(name, ".")...); s.t.locate(k) != s.t.locate(k[:len(k)-1]) {
				return k
			}
		}
	}
	return s.key.at(strings.SplitN(ours, ".", 2)...)
}
