package specform

import (
	"cmp"
	"strconv"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

const portNumber = `([1-9][0-9]{0,4})`

var portSyntax = lazyregexp.New(`^(?:` + portNumber + `:)?` + portNumber + `(?:-` + portNumber + `)?(?:/(tcp|udp))?$`)

// ParsePorts reads a list of [PUBLISHED:]PORT[-LAST][/PROTOCOL], separated by spaces or commas. The
// API checks the numbers.
func ParsePorts(text string) (ports []api.PortSpec, err error) {
	for word := range strings.FieldsSeq(strings.ReplaceAll(text, ",", " ")) {
		found := portSyntax.FindStringSubmatch(strings.ToLower(word))
		if found == nil {
			var problems cluster.Problems
			problems.Add("ports", "%.40q is not a port; write 80, or 8080:80 to publish it as 8080, or 9000-9099, or 53/udp", word)
			return nil, problems
		}
		number := func(group int) int {
			n, _ := strconv.Atoi(cmp.Or(found[group], "0")) // digits
			return n
		}
		ports = append(ports, api.PortSpec{Published: number(1), Port: number(2), Last: number(3), Protocol: cluster.Protocol(found[4])})
	}
	return ports, nil
}
