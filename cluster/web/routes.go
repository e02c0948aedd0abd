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
	s.action("/preferences", setPreferences, nil)
	s.mux.Handle("/", s.handler(func(r *request) error {
		return fmt.Errorf("%w: there is no page at this address", cluster.ErrNotFound)
	}))
}

// A section is an entry of the navigation. Its path is also the name of its icon.
type section struct {
	path, title string
	operation   string // that the caller needs to see it
	clusterWide bool   // operators also have it for all tenants at once
}

var (
	tenantSections = []section{
		{"", "Overview", "list-instances", true},
		{"instances", "Instances", "list-instances", true},
		{"projects", "Projects", "list-services", true},
		{"services", "Services", "list-services", true},
		{"workloads", "Workloads", "list-workloads", true},
		{"network", "Network", "list-cncis", true},
		{"jobs", "Jobs", "list-jobs", true},
		{"external-ips", "External IPs", "list-external-ips", true},
		{"images", "Images", "list-images", true},
		{"secrets", "Secrets", "list-secrets", false},
		{"logins", "Registry logins", "list-logins", false},
		{"ssh-keys", "SSH keys", "list-ssh-keys", false},
		{"events", "Events", "list-events", true},
	}
	dataSections = []section{
		{"volumes", "Volumes", "list-volumes", true},
		{"snapshots", "Snapshots", "list-snapshots", true},
		{"backups", "Backups", "list-backups", true},
		{"deletions", "Deleted data", "list-deletions", true},
	}
	accessSections = []section{
		{"quotas", "Quotas", "get-quota", false},
		{"users", "Users", "list-users", true},
		{"api-keys", "API keys", "list-api-keys", true},
		{"audit", "Audit log", "list-audit", true},
	}
	operatorSections = []section{
		{"nodes", "Nodes", "list-nodes", true},
		{"pools", "Pools", "create-pool", true},
		{"tenants", "Tenants", "create-tenant", true},
	}
)
