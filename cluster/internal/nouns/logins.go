package nouns

import (
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
)

// Logins let nodes pull a tenant's private images.
var Logins = Noun[api.Login]{
	Plural:  "logins",
	Name:    func(l api.Login) string { return l.Name },
	Columns: "name, user, changed, age, id",
	Details: "name, user, changed, tenant, created, age, id",
	Values:  map[string]func(api.Login) string{"age": func(l api.Login) string { return Age(l.Created) }},
	List:    (*client.Client).RegistryLogins,
	Get:     (*client.Client).RegistryLogin,
	Remove:  (*client.Client).DeleteRegistryLogin,
}
