package cli

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/ciaocloud/ciao/internal/terminal"
)

// amount is a flag for memory or disk: a number of units, or one with a unit of its own.
type amount struct {
	into *int
	unit string // M or G
}

func (a *amount) String() string {
	if a.into == nil || *a.into == 0 {
		return ""
	}
	return strconv.Itoa(*a.into)
}

// Set takes GB for GiB, as people do when they speak of memory.
func (a *amount) Set(text string) error {
	if n, err := strconv.Atoi(text); err == nil {
		*a.into = n
		return nil
	}
	size, err := terminal.Size(strings.TrimRight(text, "iIbB"), "")
	if err != nil {
		return errors.New("write a size such as 512M, 2G or 1.5G")
	}
	unit := map[string]int64{"M": 1 << 20, "G": 1 << 30}[a.unit]
	switch value := size / unit; {
	case value > math.MaxInt32:
		return errors.New("the size is too large")
	case size%unit != 0:
		return fmt.Errorf("it must be a whole number of %[1]siB, such as %[2]d%[1]s", a.unit, value+1)
	default:
		*a.into = int(value)
		return nil
	}
}
