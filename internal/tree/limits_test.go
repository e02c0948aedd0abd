package tree_test

import (
	"fmt"
	"go/ast"
	"go/constant"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/dustin/go-humanize"
	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
)

const limitsPage = "docs/use/limits.md"

// constants reads the constants of the tree's packages from their source, so that the table can
// show unexported ones.
type constants struct {
	t      *testing.T
	scopes map[string]*types.Scope // by directory
}

// value is that of a name such as node/driver/vm.maxOutput, relative to the folder cluster.
func (c constants) value(name string) constant.Value {
	c.t.Helper()
	dot := strings.LastIndex(name, ".")
	directory := filepath.Join("cluster", name[:dot])
	if c.scopes[directory] == nil {
		c.scopes[directory] = c.load(directory)
	}
	found, ok := c.scopes[directory].Lookup(name[dot+1:]).(*types.Const)
	if !ok || found.Val().Kind() == constant.Unknown {
		c.t.Fatalf("%s is not a constant, or it depends on another package", name)
	}
	return found.Val()
}

// parsePackage parses the files of a directory, other than its tests.
func parsePackage(t *testing.T, positions *token.FileSet, directory string) (files []*ast.File) {
	names, _ := filepath.Glob(filepath.Join(directory, "*.go")) // the pattern is valid
	for _, name := range names {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(positions, name, nil, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, file)
	}
	return files
}

func (c constants) load(directory string) *types.Scope {
	positions := token.NewFileSet()
	files := parsePackage(c.t, positions, directory)
	// Without an importer there are errors, which leave the package's own constants intact.
	config := types.Config{IgnoreFuncBodies: true, Error: func(error) {}}
	checked, _ := config.Check(directory, positions, files, nil)
	return checked.Scope()
}

func (c constants) number(name string) int64 {
	n, _ := constant.Int64Val(constant.ToInt(c.value(name)))
	return n
}

func bytesText(n int64) string { return strings.Replace(humanize.IBytes(uint64(n)), ".0 ", " ", 1) }

// limitsTable is the table of the page.
func limitsTable(c constants) string {
	var table strings.Builder
	table.WriteString("| scope | limit | maximum | setting |\n|---|---|---|---|\n")
	of := ""
	row := func(what, limit string, setting ...string) {
		fmt.Fprintf(&table, "| %s | %s | %s | %s |\n", of, what, limit, strings.Join(setting, ", "))
		of = ""
	}
	count := func(name string) string { return humanize.Comma(c.number(name)) }
	size := func(name string) string { return bytesText(c.number(name)) }

	of = "a file"
	row("size", size("config.MaxFile"))
	row("nesting", count("../internal/yamlfile.MaxDepth")+" levels")
	row("values in a document, aliases expanded", count("../internal/yamlfile.MaxValues"))
	row("instances in the files of one `apply`", count("config.MaxFileInstances"))

	of = "a [Compose](compose.md) project"
	row("services", count("deploy/compose.maxServices"))
	row("files that it reads", count("deploy/compose.maxReads")+", "+size("deploy/compose.maxBytes")+" in all")
	row("nesting of `include` and `extends`", count("deploy/compose.maxDepth")+" levels")
	row("text that its variables expand to", size("deploy/compose.maxExpansion"))
	row("ports in port ranges", count("deploy/compose.maxPorts"))
	row("a mounted folder", count("deploy/compose/supply.maxFolderEntries")+" files, "+size("deploy/compose/supply.maxFolderBytes"))
	row("problems that an error lists", count("deploy/compose.maxProblems"))
	row("its stored source, or a manifest's", size(".MaxSourceBytes")+" as JSON, which is about "+bytesText(c.number(".MaxSourceBytes")*3/4)+" of files")
	row("its earlier versions", count("controller/apps/secret.maxEarlierSources")+", and "+size("controller/apps/secret.maxEarlierBytes")+" for all of a tenant's projects; the oldest are deleted")

	of = "a project in the web UI"
	row("files", count("config/machine.MaxUploadFiles")+", "+size("config/machine.MaxUploadBytes")+" in all, "+count("config/machine.MaxUploadDepth")+" folders deep")
	row("values of its Compose files, aliases expanded", count("deploy/compose.maxUploadValues"))
	row("mounts", count("deploy/compose.maxUploadMounts"))
	row("its env files, and text that its variables expand to", size("deploy/compose.maxUploadExpansion"))

	of = "a service"
	row("instances", count(".MaxServiceCount"))
	row("`depends_on`", count(".MaxDependencies"))
	row("`aliases`", count(".MaxAliases")+" of "+count(".maxAliasLength")+" characters")

	of = "a security group"
	row("rules, of both directions together", count(".MaxSecurityGroupRules"))

	of = "a workload"
	row("description", count(".MaxDescription")+" characters")
	row("environment variables", count(".MaxVariables")+"; "+count(".MaxEnvironment")+" for a VM")
	row("`command` and `entrypoint`, each", count(".maxArguments")+" arguments, "+size(".maxArgumentBytes"))
	row("both, with the environment", bytesText(2*c.number(".maxArgumentBytes")))
	row("`files`", count(".MaxFiles")+", "+size(".MaxFileBytes")+" in all")
	row("`secrets`", count(".MaxWorkloadSecrets")+" of "+size(".MaxSecretBytes"))
	row("`security_groups`", count(".MaxInstanceSecurityGroups"))
	row("`tmpfs`", count(".maxTmpfs"))
	row("`ulimits`", count(".maxUlimits"))
	row("`sysctls`", count(".maxSysctls")+", with values of "+count(".maxSysctlValue")+" bytes")
	row("`groups`", count(".maxGroups"))
	row("`hosts`", count(".maxHosts"))
	row("`hostname`", count(".maxKernelHostname")+" characters")
	row("`host_mounts`, `devices`", count(".maxGrantUses")+" each, of grants with up to "+count(".MaxGrantNodes")+" nodes")
	row("`cloud_init`", size(".MaxCloudInit"))
	row("SSH keys", count(".MaxSSHKeys")+" of "+size(".maxSSHKey"))
	row("fixed ports at the CNCI", count(".MaxNamedPorts"))
	row("ports on the ingress nodes, for the whole tenant", count(".MaxIngressPorts")+" in "+count(".MaxIngressSubnets")+" subnets")
	row("other published ports", count(".MaxPorts")+", "+count(".MaxChosenPorts")+" of them automatic")

	of = "an instance"
	row("labels", fmt.Sprintf("%s, with keys of %s and values of %s bytes", count(".MaxLabels"), count(".MaxLabelKey"), count(".MaxLabelValue")))
	row("vCPUs, reserved or as a limit", count(".MaxVCPUs")+"; a VM "+humanize.Comma(c.number(".maxVMVCPUs")/c.number(".VCPU")))
	row("memory, reserved or as a limit", bytesText(c.number(".MaxMemoryMiB")<<20))
	row("volumes", count(".MaxMountsPerInstance")+" of "+bytesText(c.number(".MaxVolumeMiB")<<20)+"; a VM "+count(".MaxVolumesPerInstance"))
	row("mounts of a shared volume, with those of other instances", count(".MaxVolumeMounts"))
	row("external IPs", count(".MaxExternalIPsPerInstance"))
	text := func(name string) string { return constant.StringVal(c.value(name)) }
	row("log of a container", text("node/driver/container.logFiles")+" files of "+strings.Replace(text("node/driver/container.logFileSize"), "m", " MB", 1))
	row("log of a job's container", text("node/driver/container.jobLogFiles")+" files of "+strings.Replace(text("node/driver/container.jobLogFileSize"), "m", " MB", 1))
	row("log of a process", "2 files of "+size("node/driver/process.maxOutput"))
	row("log of a VM", "2 files of "+size("node/driver/vm.maxOutput"))
	row("[kept end](logs.md#previous-instances) of a log", count("node/launcher/logs.maxLines")+" lines, "+size("node/launcher/logs.maxLogBytes"))
	row("kept logs of its tenant", count("controller/state.maxKeptLogs")+"; on one node "+size("node/launcher/logs.maxTenantBytes")+", and "+size("node/launcher/logs.maxNodeBytes")+" for all tenants")

	of = "an image"
	row("size", size("controller/usecase.DefaultMaxImage"), "`controller.max_image_mib`")
	row("layers of an archive", count("internal/imagearchive.MaxLayers"))
	row("`VOLUME`s", count("internal/imagearchive.MaxVolumes"))
	row("labels, environment and other settings", size("internal/imagearchive.MaxSettingsBytes"))

	of = "a move"
	row("instances, volumes and snapshots", count("controller/nodes/move.maxRows")+", of which "+count("controller/nodes/move.maxSnapshots")+" snapshots")
	row("moves that a node sends at a time; further ones wait", count("controller/nodes/move.movesPerNode"))

	of = "a registry login"
	row("user name", count(".MaxLoginUser")+" bytes")
	row("password or token", size(".MaxLoginPassword"))

	of = "a [channel](notifications.md)"
	row("its address", size("controller/status/notify/send.maxAddress"))
	row("recipients of mail", count("controller/status/notify/send.maxRecipients"))
	row("entries of the status that it follows; further ones are only counted", count("controller/status/notify.maxOpen")+", of which "+count("controller/status/notify.maxWarnings")+" warnings")

	of = "a request"
	row("instances", count(".MaxBatch"))
	row("new and existing subnets that they are spread over", count("controller/state.maxSubnetsPerRequest"))
	row("workloads of `ciao explain workload`", count("controller/usecase.maxExplained"))
	row("JSON body", size("controller/apiserver.MaxBody")+"; of a dry run or an explanation "+size("api.MaxDryRunBytes"))
	row("command of `ciao exec`, with its variables", size("controller/usecase.maxCommand"))
	row("problems that an error lists", count(".MaxProblems"))

	of = "what a tenant stores"
	bounds := state.DefaultAllowances()
	for i := 0; i < len(bounds); i += 2 {
		rows, mib := bounds[i], bounds[i+1]
		row(cluster.Plural(rows.Word), humanize.Comma(int64(rows.Default))+", "+bytesText(int64(mib.Default)<<20), "`"+rows.Name+"`", "`"+mib.Name+"`")
	}
	events := state.DefaultRetention()
	row("events; as many for each node, and for the cluster", humanize.Comma(events.Each.Rows)+", "+bytesText(events.Each.Bytes))
	row("aliases of its services", size(".MaxTenantAliasBytes"))
	row("instances with automatic ports or SSH, with `external: shared`", humanize.Comma(state.MaxPortBlocks))

	of = "what a tenant has open at one controller"
	row("logs, commands, consoles and copies", count("controller/usecase.MaxStreams"))
	row("connections of `ciao port-forward`", count("controller/usecase.MaxForwards"))
	row("watches (`--wait`, `--follow` of events, `/v1/watch`)", count("controller/apiserver.MaxWatches"))
	row("requests", count("controller/apiserver.MaxRequests"))
	row("requests with a body of more than "+size("controller/apiserver.LargeBody"), count("controller/apiserver.MaxLargeRequests"))
	row("GET requests other than streams, watches and downloads; further ones wait", count("controller/apiserver.MaxReads"))
	row("dry runs, which `apply` makes first, and `explain workload`; further ones wait", count("controller/apiserver.MaxBulkRequests"))
	row("instances explained in a second; a workload counts as "+count("controller/status/explain.questionCost")+" more", count("controller/status/explain.tokensPerSecond")+", after the first "+count("controller/status/explain.maxTokens"))
	row("connections", count("controller/apiserver.MaxConnections"))

	of = "requests without a credential, such as log-ins"
	row("open from one address", count("controller/apiserver.MaxAnonymousRequests"))
	row("of those, for one client of the web UI", count("controller/apiserver.MaxForwardedRequests"))
	row("the body", size("controller/apiserver.MaxAnonymousBody"))

	of = "the cluster"
	row("the embedded store", size("controller/store.DefaultQuotaBytes"), "an external etcd")
	row("one record in the store", size("controller/store.MaxRowBytes"))
	row("controllers", count(".MaxControllers")+", of which "+count("controller/ha/members.maxVoters")+" vote")
	row("events", humanize.Comma(events.Total.Rows)+", "+bytesText(events.Total.Bytes))
	row("valid certificates of users and operators", count("controller/usecase.MaxCertificates"))
	row("users that belong to no tenant", count("controller/auth/user.MaxClusterUsers"))
	row("of those, users who wait for their first role", count("controller/auth/user.MaxNewcomers"))
	row("operators' API keys", count("controller/auth/user.MaxOperatorKeys"))
	row("its own channels", count("controller/status/notify.maxClusterChannels"))
	row("sessions of one user", count("controller/auth/user.MaxSessions"))
	row("traces", count("controller/usecase.keptTraces"))

	of = "a member of an [edge](edge.md)"
	row("containers in one `edge run`", count("edge/edgeapi.MaxContainers")+", "+size("edge/edgeapi.maxRun"))
	row("containers that it has asked for", count("edge/edgeapi.MaxRequested"))
	row("containers that it hosts", count("edge/host.maxContainers"))
	row("members that they belong to, each with a named network of the tenant `edge`", count("controller/state.maxNetworks"))
	row("ports that they publish", count("edge/edgeapi.MaxMemberPorts"))
	row("members whose requests it hosts, or has refused or stopped in the last hour", count("edge/host.maxAskers"))
	row("logs that it reads at one host", count("edge/host.maxReaders"))
	row("other members that it knows", count("edge/view.Size"))
	return table.String()
}

func TestLimitsPage(t *testing.T) {
	const begin, end = "<!-- limits: generated by TestLimitsPage -->\n", "<!-- /limits -->"
	page, err := os.ReadFile(limitsPage)
	if err != nil {
		t.Fatal(err)
	}
	before, rest, _ := strings.Cut(string(page), begin)
	written, after, found := strings.Cut(rest, end)
	if !found {
		t.Fatalf("%s lacks the comments around the table", limitsPage)
	}
	table := limitsTable(constants{t, map[string]*types.Scope{}})
	if *update {
		if err := os.WriteFile(limitsPage, []byte(before+begin+table+end+after), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if diff := cmp.Diff(table, written); diff != "" {
		t.Errorf("go test ./internal/tree -update (-code +page): %s", diff)
	}
}
