package compose

import (
	"cmp"
	"fmt"
	"path/filepath"
	"reflect"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/distribution/reference"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// fullTag adds the implied registry and tag to an image reference.
func fullTag(image string) string {
	named, err := reference.ParseDockerRef(image)
	if err != nil {
		return image
	}
	return named.String()
}

// findBuilders records the tags that Docker would give to built images.
func (t *translator) findBuilders() {
	t.builders = map[string]string{}
	for _, name := range slices.Backward(sorted(t.Services)) {
		if s := t.Services[name]; s.Build != nil {
			for _, tag := range append([]string{cmp.Or(s.Image, t.Name+"-"+name), cmp.Or(s.Image, t.Name+"_"+name)}, s.Build.Tags...) {
				t.builders[fullTag(tag)] = name
			}
		}
	}
}

// Platform is the architecture that a service asks for. It becomes a requirement of its workload
// only in a cluster that has a choice, because files often name that of their author's machine.
type Platform struct {
	Service      string // in the Compose file
	Workload     string
	Architecture cluster.Architecture
}

var architectures = map[string]cluster.Architecture{"amd64": cluster.AMD64, "x86_64": cluster.AMD64, "arm64": cluster.ARM64, "aarch64": cluster.ARM64}

var nodePlatform = lazyregexp.New(`^(linux|(linux/)?(amd64|x86_64|arm64|aarch64)(/v[0-9]+)?)?$`)

func (s *service) image() {
	if found := nodePlatform.FindStringSubmatch(strings.ToLower(s.Platform)); found == nil {
		s.refuse("platform", "nodes run linux/amd64 or linux/arm64, and not %.40q; use an image for those, or a VM", s.Platform)
	} else if name := found[3]; name != "" {
		s.t.out.Platforms = append(s.t.out.Platforms, Platform{s.Name, s.t.serviceNames[s.Name], architectures[name]})
	}
	builder := s.t.builders[fullTag(s.Image)]
	if s.Build != nil && !reflect.DeepEqual(s.Build, s.t.Services[builder].Build) {
		builder = s.Name
	}
	switch s.spec.Image = s.Image; {
	case builder != "":
		s.spec.Image = s.t.serviceNames[builder]
		if s.t.use("build", builder) {
			s.t.addBuild(s.t.Services[builder])
		}
	case s.Image == "":
		if !s.t.dropped[s.key.at("image").id()] && !s.t.dropped[s.key.at("build").id()] && s.Provider == nil {
			s.t.refuse(s.key.at("image"), "is missing; add image or build")
		}
	case s.PullPolicy == types.PullPolicyNever:
		s.spec.Pull = cluster.PullNever
	case !slices.Contains([]string{"", types.PullPolicyMissing, types.PullPolicyBuild}, s.PullPolicy):
		s.ignore("pull_policy", pullsOnce)
	}
}

func (t *translator) addBuild(s types.ServiceConfig) {
	b, k := s.Build, key{"services", s.Name, "build"}
	build := Build{
		Place:      t.locate(k).String(),
		Service:    s.Name,
		Image:      t.serviceNames[s.Name],
		Tag:        s.Image,
		Context:    b.Context,
		Dockerfile: b.Dockerfile,
		Inline:     b.DockerfileInline,
		Target:     b.Target,
		Args:       b.Args.ToMapping(),
		Flags:      t.buildFlags(b, k),
		Always:     s.PullPolicy == types.PullPolicyBuild,
	}
	if s.Image != "" && !build.Always {
		if build.Pull = cluster.PullMissing; s.PullPolicy == types.PullPolicyNever {
			build.Pull = cluster.PullNever
		}
	}
	switch {
	case b.Dockerfile != "" && b.DockerfileInline != "":
		t.refuse(k.at("dockerfile_inline"), "conflicts with dockerfile; remove one of the two")
	case b.Dockerfile == "Dockerfile":
		build.Dockerfile = "" // Docker also accepts it in lower case
	case b.Dockerfile != "" && filepath.IsAbs(b.Context):
		build.Dockerfile = absolute(b.Context, b.Dockerfile)
	}
	t.out.Builds = append(t.out.Builds, build)
}

func (t *translator) buildFlags(b *types.BuildConfig, k key) (flags []string) {
	add := func(flag string, values ...string) {
		for _, value := range values {
			if value != "" {
				flags = append(flags, "--"+flag+"="+value)
			}
		}
	}
	if b.NoCache {
		flags = append(flags, "--no-cache")
	}
	if b.Pull {
		flags = append(flags, "--pull")
	}
	if b.ShmSize > 0 {
		add("shm-size", fmt.Sprint(int64(b.ShmSize)))
	}
	add("network", b.Network)
	add("cache-from", b.CacheFrom...)
	add("cache-to", b.CacheTo...)
	add("no-cache-filter", b.NoCacheFilter...)
	add("allow", b.Entitlements...)
	add("add-host", slices.Sorted(slices.Values(b.ExtraHosts.AsList(":")))...)
	for _, name := range sorted(b.Labels) {
		add("label", name+"="+b.Labels[name])
	}
	for _, name := range sorted(b.Ulimits) {
		u := b.Ulimits[name]
		add("ulimit", fmt.Sprintf("%s=%d:%d", name, cmp.Or(u.Single, u.Soft), cmp.Or(u.Single, u.Hard)))
	}
	for _, ssh := range sorting.Sorted(slices.Values(b.SSH), func(a, b types.SSHKey) int { return cmp.Compare(a.ID, b.ID) }) {
		add("ssh", strings.TrimSuffix(ssh.ID+"="+ssh.Path, "="))
	}
	for _, name := range sorted(b.AdditionalContexts) {
		if strings.HasPrefix(b.AdditionalContexts[name], types.ServicePrefix) {
			t.refuse(k.at("additional_contexts", name), "cannot be another service; use a stage of one Dockerfile, or build that image first and name it as docker-image://TAG")
		}
		add("build-context", name+"="+b.AdditionalContexts[name])
	}
	for _, use := range b.Secrets {
		id := csv("id=" + cmp.Or(use.Target, use.Source))
		switch secret, defined := t.Secrets[use.Source]; {
		case !defined:
			t.undefined(k.at("secrets", use.Source), "secrets", use.Source, sorted(t.Secrets))
		case secret.File != "":
			add("secret", id+","+csv("src="+secret.File))
		case secret.Environment != "":
			add("secret", id+","+csv("env="+secret.Environment))
			t.out.BuildEnv = append(t.out.BuildEnv, secret.Environment+"="+secret.Content)
		default:
			t.refuse(k.at("secrets", use.Source), "a build cannot read a secret of the cluster; give %s a file or an environment variable", use.Source)
		}
	}
	return flags
}

// csv quotes a field of one of docker build's comma-separated flags.
func csv(field string) string {
	if !strings.ContainsAny(field, ",\"\n") {
		return field
	}
	return `"` + strings.ReplaceAll(field, `"`, `""`) + `"`
}
