package detect

import (
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/ccloudvm"
)

// setsOfTools has the egress sets from which a tool and its packages come, besides baseSets.
var setsOfTools = map[string]string{
	"node": "", "npm": "", "pnpm": "", "yarn": "", "bun": "@github", "deno": "@deno @github",
	"python": "@pypi @github", "uv": "@pypi @github", "go": "@go @github", "rust": "@rust",
	"ruby": "@ruby @github", "java": "@maven @github", "dotnet": "@dotnet",
	"erlang": "@github", "elixir": "@hex @github",
	currentHugo: "@conda", devContainerCLI: "@devcontainers @github",
}

// setsOfPackages is like setsOfTools, for Debian's packages. Composer downloads from GitHub.
var setsOfPackages = map[string]string{
	"composer": "@php @github", "docker.io": "@docker",
	"openjdk-21-jdk-headless": setsOfTools["java"], "openjdk-25-jdk-headless": setsOfTools["java"],
}

// needsGitHub recognises the packages that come from GitHub, or that download a program from it.
var needsGitHub = sign{"package.json Cargo.toml",
	has(`"(github:|git\+\w+://(git@)?github\.com|https://(codeload\.)?github\.com/\S*(\.tgz|tar\.gz|tarball))|"hugo-(extended|bin)"|\bgit *= *"https://github\.com`)}

// baseSets are what every project needs. mise itself comes from npm.
var baseSets = []string{"@debian", "@mise", "@npm"}

// egressSets returns the allow-list with which the project can be set up.
func (p *plan) egressSets() []string {
	tools := ccloudvm.Tools{}
	for _, r := range p.requirements {
		tools[r.tool] = ""
	}
	return EgressSets(ccloudvm.Spec{Tools: tools, Packages: p.packages}, p.sets)
}

// EgressSets returns the sets from which a spec's system, tools and packages come, and more.
func EgressSets(spec ccloudvm.Spec, more []string) []string {
	more = slices.Clone(more)
	if strings.Contains(spec.BaseImageURL, "ubuntu") {
		more = append(more, "@ubuntu")
	}
	for tool := range spec.Tools {
		more = append(more, strings.Fields(setsOfTools[tool])...)
		if strings.HasPrefix(tool, "conda:") {
			more = append(more, "@conda")
		}
	}
	for _, name := range spec.Packages {
		more = append(more, strings.Fields(setsOfPackages[name])...)
	}
	slices.Sort(more)
	return appendNew(slices.Clone(baseSets), more...)
}
