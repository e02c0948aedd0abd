package api

import "time"

// Login describes a tenant's login at a container registry. No response contains its password.
type Login struct {
	ID      string    `json:"id" doc:"UUID"`
	Name    string    `json:"name" doc:"the registry, as HOST or HOST:PORT; docker.io is Docker Hub"`
	Tenant  string    `json:"tenant" doc:"id of its owner"`
	User    string    `json:"user" doc:"the user name at the registry; may be empty with an identity token"`
	Created time.Time `json:"created"`
	Changed time.Time `json:"changed" doc:"when it got its present credentials"`
}

// NodeLoginsPath is where only the node of an instance gets the credentials for pulling its image.
// INSTANCE/REGISTRY follows. The response is cluster.Credentials, or null if the tenant has none.
const NodeLoginsPath = Version + "/node-logins/"
