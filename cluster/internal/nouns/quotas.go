package nouns

import (
	"strconv"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// QuotaLimit converts a limit as a user writes it to the API's form. A quota in MiB also takes a
// size with a unit, such as 4GiB. The API checks all other limits.
func QuotaLimit(name, text string) (string, error) {
	if !strings.HasSuffix(name, "_mib") || new(cluster.Limit).UnmarshalText([]byte(text)) == nil {
		return text, nil
	}
	mib, err := terminal.MiB(text, "")
	return strconv.FormatInt(mib, 10), err
}
