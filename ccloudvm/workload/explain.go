package workload

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/internal/yamlfile"
)

// Explanation is what a workload comes to with all that it inherits, and where each value was
// written.
type Explanation struct {
	Files       []string        `json:"files"` // the workload's own first, the root of the chain last
	Spec        ccloudvm.Spec   `json:"spec"`
	CloudConfig json.RawMessage `json:"cloud_config"`
	// Origins are the places FILE:LINE:COLUMN, or the flag, of the values by their paths in this
	// explanation, such as spec.vm.ports[0].host. Values that nobody wrote have none.
	Origins map[string]string `json:"origins"`
}

// Explain says what the workload comes to. What only an instance has is made up.
func (w *Workload) Explain(ws Workspace) (Explanation, error) {
	merged, err := w.merged(w.rehearsal(ws), Source{}, Source{}, nil)
	if err != nil {
		return Explanation{}, err
	}
	merged.eachText(func(text string) string {
		if encoded, ok := strings.CutPrefix(text, binaryMark); ok {
			return "!!binary " + encoded
		}
		return strings.NewReplacer(jinjaBegin, "", jinjaEnd, "", "{% raw %}", "", "{% endraw %}", "").Replace(text)
	})
	config, err := merged.object().MarshalJSON()
	if err != nil {
		return Explanation{}, err
	}
	e := Explanation{Spec: w.Spec, CloudConfig: config, Origins: map[string]string{}}
	for _, l := range slices.Backward(w.chain) {
		e.Files = append(e.Files, l.source.Origin)
	}
	for path, at := range w.Origins {
		e.Origins["spec."+path] = at.String()
	}
	vm := w.Spec.VM
	origins(w, e, "packages", w.Spec.Packages, func(s ccloudvm.Spec) []string { return s.Packages })
	origins(w, e, "images", w.Spec.Images, func(s ccloudvm.Spec) []string { return s.Images })
	origins(w, e, "cache_ignore", w.Spec.CacheIgnore, func(s ccloudvm.Spec) []string { return s.CacheIgnore })
	origins(w, e, "per_instance", w.Spec.PerInstance, func(s ccloudvm.Spec) []ccloudvm.Command { return s.PerInstance })
	origins(w, e, "per_boot", w.Spec.PerBoot, func(s ccloudvm.Spec) []ccloudvm.Command { return s.PerBoot })
	origins(w, e, "per_fork", w.Spec.PerFork, func(s ccloudvm.Spec) []ccloudvm.Command { return s.PerFork })
	origins(w, e, "vm.ports", vm.Ports, func(s ccloudvm.Spec) []ccloudvm.Port { return s.VM.Ports })
	origins(w, e, "vm.mounts", vm.Mounts, func(s ccloudvm.Spec) []ccloudvm.Mount { return s.VM.Mounts })
	origins(w, e, "vm.drives", vm.Drives, func(s ccloudvm.Spec) []ccloudvm.Drive { return s.VM.Drives })
	origins(w, e, "vm.networks", vm.Networks, func(s ccloudvm.Spec) []string { return s.VM.Networks })
	for path, at := range merged.at {
		e.Origins["cloud_config."+path] = at.String()
	}
	return e, nil
}

// origins notes where the items of a merged list were written: in the first file that has them.
func origins[T comparable](w *Workload, e Explanation, path string, merged []T, list func(ccloudvm.Spec) []T) {
	for i, item := range merged {
		for _, l := range w.chain {
			was := slices.Index(list(l.spec), item)
			if was < 0 {
				continue
			}
			from, to := fmt.Sprintf("%s[%d]", path, was), fmt.Sprintf("spec.%s[%d]", path, i)
			for place, at := range l.origins {
				if within(place, from) {
					e.Origins[to+strings.TrimPrefix(place, from)] = at.String()
				}
			}
			break
		}
	}
}

// Text is the explanation as a workload file, with the origins as comments.
func (e Explanation) Text() (string, error) {
	e.Spec.Inherits = "" // all of it is here
	spec, err := json.Marshal(e.Spec)
	if err != nil {
		return "", err
	}
	var b bytes.Buffer
	fmt.Fprintf(&b, "# %s\n", strings.Join(e.Files, ", which inherits from "))
	for _, part := range []struct {
		header, top string
		data        []byte
	}{{"", "spec.", spec}, {"---\n#cloud-config\n", "cloud_config.", e.CloudConfig}} {
		text, err := yamlfile.Annotated(part.data, func(path string) string { return e.Origins[part.top+path] })
		if err != nil {
			return "", err
		}
		b.WriteString(part.header)
		b.Write(text)
	}
	return b.String(), nil
}
