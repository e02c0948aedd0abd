package cli

import (
	"fmt"

	"github.com/ciaocloud/ciao/cluster"
)

func plural(n int, noun string) string {
	if n == 1 {
		return fmt.Sprintf("%d %s", n, noun)
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

func conflict(format string, args ...any) error {
	return fmt.Errorf("%w: %s", cluster.ErrConflict, fmt.Sprintf(format, args...))
}
