package config

import (
	"errors"
	"strconv"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
	"github.com/ciaocloud/ciao/internal/yamlfile"
)

// portRange is a port, or a range such as 8000-8099.
type portRange struct {
	first int
	last  int // 0: a single port
}

var writtenPorts = lazyregexp.New(`^([1-9][0-9]{0,4})-([1-9][0-9]{0,4})$`)

// UnmarshalText implements encoding.TextUnmarshaler.
func (p *portRange) UnmarshalText(text []byte) error {
	if found := writtenPorts.FindStringSubmatch(string(text)); found != nil {
		p.first, _ = strconv.Atoi(found[1]) // digits
		p.last, _ = strconv.Atoi(found[2])
		return nil
	}
	port, err := yamlfile.Whole(string(text))
	if errors.Is(err, yamlfile.ErrNotWhole) {
		return errors.New("a whole number from 1 to 65535 is needed, or a range such as 8000-8099")
	}
	p.first = int(port)
	return err
}

// checkPorts reports ranges with different lengths. For published ports the first number is enough.
func (f workloadFile) checkPorts(problems *cluster.Problems) {
	for i, p := range f.Ports {
		to, from := p.Published, p.Port
		if last := max(from.last, p.Last, from.first); to.last != 0 && to.last-to.first != last-from.first {
			problems.Add("ports["+strconv.Itoa(i)+"].published", "%d to %d are %d ports, and port has %d; give only the first port",
				to.first, to.last, to.last-to.first+1, last-from.first+1)
		}
	}
}
