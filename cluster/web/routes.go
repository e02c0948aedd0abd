package web

import (
	"fmt"

	"github.com/ciaocloud/ciao/cluster"
)

// routes registers every page and action.
func (s *Site) routes() {
	s.overviewRoutes()
	s.instanceRoutes()
	s.createRoutes()
	s.networkRoutes()
	s.eventRoutes()
	s.nodeRoutes()
	s.controllerRoutes()
	s.logRoutes()
	s.terminalRoutes()
	s.nounRoutes()
	s.tenantRoutes()
	s.quotaRoutes()
	s.poolRoutes()
	s.userRoutes()
	s.apiKeyRoutes()
	s.auditRoutes()
	s.accountRoutes()
	s.searchRoutes()
	s.action("/preferences", setPreferences, nil)
	s.mux.Handle("/", s.handler(func(r *request) error {
		return fmt.Errorf("%w: there is no page at this address", cluster.ErrNotFound)
	}))
}

// A section is an entry of the navigation. Its path is also the name of its icon.
type section struct {
	path, title string
	operation   string // that the caller needs to see it
	scope       scope
}

// A scope says where a section's page exists.
type scope int

const (
	anywhere    scope = iota // in each tenant, and for operators across all tenants
	tenantOnly               // in each tenant
	clusterOnly              // outside tenants
)

// A group of sections expands in the navigation. One without a title is always open.
type group struct {
	title, icon string
	sections    []section
}

// groups are the navigation. With any one open, it must fit a laptop's screen (browsertest checks).
var groups = []group{
	{"", "", []section{
		{"", "Overview", "list-instances", anywhere},
	}},
	{"Applications", "projects", []section{
		{"projects", "Projects", "list-services", anywhere},
		{"services", "Services", "list-services", anywhere},
		{"jobs", "Jobs", "list-jobs", anywhere},
		{"secrets", "Secrets", "list-secrets", tenantOnly},
		{"logins", "Registry logins", "list-logins", tenantOnly},
	}},
	{"Compute", "instances", []section{
		{"instances", "Instances", "list-instances", anywhere},
		{"workloads", "Workloads", "list-workloads", anywhere},
		{"images", "Images", "list-images", anywhere},
		{"grants", "Grants", "list-grants", anywhere},
		{"ssh-keys", "SSH keys", "list-ssh-keys", tenantOnly},
	}},
	{"Network", "network", []section{
		{"network", "Network map", "list-cncis", anywhere},
		{"routes", "Routes", "list-routes", anywhere},
		{"domains", "Domains", "list-domains", anywhere},
		{"external-ips", "External IPs", "list-external-ips", anywhere},
		{"security-groups", "Security groups", "list-security-groups", tenantOnly},
	}},
	{"Data", "volumes", []section{
		{"volumes", "Volumes", "list-volumes", anywhere},
		{"snapshots", "Snapshots", "list-snapshots", anywhere},
		{"backups", "Backups", "list-backups", anywhere},
		{"deletions", "Deleted data", "list-deletions", anywhere},
		{"moves", "Moves", "list-moves", anywhere},
	}},
	{"Access", "users", []section{
		{"users", "Users", "list-users", anywhere},
		{"api-keys", "API keys", "list-api-keys", anywhere},
		{"channels", "Notifications", "list-channels", anywhere},
		{"quotas", "Quotas", "get-quota", tenantOnly},
		{"audit", "Audit log", "list-audit", anywhere},
	}},
	{"Cluster", "nodes", []section{
		{"nodes", "Nodes", "list-nodes", clusterOnly},
		{"controllers", "Controllers", "list-controllers", clusterOnly},
		{"ingress", "Ingress", "update-ingress", clusterOnly},
		{"pools", "Pools", "create-pool", clusterOnly},
		{"tenants", "Tenants", "create-tenant", clusterOnly},
	}},
	{"", "", []section{
		{"events", "Events", "list-events", anywhere},
	}},
}

// sections returns the entries of all groups.
func sections() (all []section) {
	for _, g := range groups {
		all = append(all, g.sections...)
	}
	return all
}

// sectionAt returns the section with a path, or the zero value.
func sectionAt(path string) section {
	for _, s := range sections() {
		if s.path == path {
			return s
		}
	}
	return section{}
}
