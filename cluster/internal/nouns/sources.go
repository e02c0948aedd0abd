package nouns

import (
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
)

// Sources are the stored files of projects.
var Sources = Noun[api.Source]{
	Plural:  "sources",
	Name:    func(s api.Source) string { return s.Name },
	Tenant:  func(s api.Source) string { return s.Tenant },
	Columns: "name, version, format, state, author, changed",
	Details: "name, version, format, state, stored, uploaded, author, changed, tenant, id",
	List:    (*client.Client).Sources,
	Get:     (*client.Client).Source,
	Remove:  (*client.Client).DeleteSource,
}
