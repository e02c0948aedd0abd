package nouns

import (
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
)

// Secrets are values that only instances can read.
var Secrets = Noun[api.Secret]{
	Plural:  "secrets",
	Name:    func(s api.Secret) string { return s.Name },
	Columns: "name, version, changed, age, id",
	Details: "name, version, changed, project, tenant, created, age, id",
	Values:  map[string]func(api.Secret) string{"age": func(s api.Secret) string { return Age(s.Created) }},
	List:    (*client.Client).Secrets,
	Get:     (*client.Client).Secret,
	Remove:  (*client.Client).DeleteSecret,
}
