package cli

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
	"github.com/ciaocloud/ciao/internal/terminal"
)

func parseLabels(texts []string) (map[string]string, error) {
	if len(texts) == 0 {
		return nil, nil
	}
	labels := make(map[string]string, len(texts))
	for _, text := range texts {
		key, value, found := strings.Cut(text, "=")
		if !found || key == "" {
			return nil, terminal.Usage("--label is %q; it must be KEY=VALUE", text)
		}
		labels[key] = value
	}
	return labels, nil
}

// labelInstance applies --label and --remove-label.
func labelInstance(ctx context.Context, c *client.Client, ref string, set, remove []string) (api.Instance, error) {
	labels, err := parseLabels(set)
	if err != nil {
		return api.Instance{}, err
	}
	for _, key := range remove {
		if key == "" || strings.Contains(key, "=") {
			return api.Instance{}, terminal.Usage("--remove-label is %q; give the label's key, without a value", key)
		}
	}
	i, err := c.LabelInstance(ctx, ref, api.LabelInstance{Set: labels, Remove: remove})
	return i, instances.hint(ctx, c, ref, err)
}

// selector is what other tools read as more than one key with its value.
var selector = lazyregexp.New(`^[^=]*(!=|==|$)|,[^,=]+=`)

// noteSelectors says how such labels are read here. They are valid, so they are not refused.
func noteSelectors(w io.Writer, texts []string) {
	for _, text := range texts {
		if key, value, _ := strings.Cut(text, "="); selector.MatchString(text) {
			fmt.Fprintf(w, "warning: --label %q is the one label %q with the value %q; repeat --label KEY=VALUE for several\n", text, key, value)
		}
	}
}
