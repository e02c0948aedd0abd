package api

// MaxNames is the number of ids that one FindNames may have.
const MaxNames = 10000

// FindNames asks for the names of ids.
type FindNames struct {
	IDs []string `json:"ids" nullable:"false" maxItems:"10000" doc:"of nodes, tenants, instances, workloads, volumes and images"`
}

// Names is the answer to FindNames.
type Names struct {
	Names map[string]string `json:"names" nullable:"false" doc:"by id; an id is left out if it is unknown, has no name, or belongs to another tenant"`
}
