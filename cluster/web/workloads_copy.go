package web

import (
	"encoding/json"
	"slices"
	"strconv"
	"strings"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/deploy"
	"github.com/ciaocloud/ciao/internal/yamlfile"
)

// copyOf returns the file of a private workload that equals an existing one but for its name.
func (r *request) copyOf(ref string) (string, error) {
	original, err := r.Client.Workload(r.Context(), ref)
	if err != nil {
		return "", err
	}
	wanted, err := deploy.RecipeOf(original)
	if err != nil {
		return "", err
	}
	wanted.Name = r.freeWorkloadName(original.Name)
	return definitionOf(wanted)
}

// definitionOf writes a workload as its file.
func definitionOf(recipe api.CreateWorkload) (string, error) {
	data, err := json.Marshal(recipe)
	if err != nil {
		return "", err
	}
	file, err := yamlfile.FromJSON(data)
	return string(file), err
}

// freeWorkloadName returns the first of NAME-v2, NAME-v3 and so on that no workload has.
func (r *request) freeWorkloadName(name string) string {
	const longest = 63
	all, _ := r.Client.Workloads(r.Context()) // it is only a suggestion
	if stem := strings.TrimRight(name, "0123456789"); stem != name && strings.HasSuffix(stem, "-v") {
		name = strings.TrimSuffix(stem, "-v")
	}
	for n := 2; ; n++ {
		suffix := "-v" + strconv.Itoa(n)
		free := name[:min(len(name), longest-len(suffix))] + suffix
		if !slices.ContainsFunc(all, func(w api.Workload) bool { return w.Name == free }) {
			return free
		}
	}
}
