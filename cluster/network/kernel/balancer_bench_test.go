package kernel_test

import (
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster/network"
)

// BenchmarkVirtualAddress times a request to a service beside one to its backend's own address, on
// new and on kept connections. The client, the backend and the CNCI are on one node, or each on its
// own. The figures are medians.
func BenchmarkVirtualAddress(b *testing.B) {
	for _, layout := range []string{"one-node", "three-nodes"} {
		b.Run(layout, func(b *testing.B) {
			m := newMachine(b)
			red := m.tenant("red", 7201)
			sites := []*tenant{red}
			if layout == "three-nodes" {
				sites = append(sites, red.on(m.beside("node-2")), red.on(m.beside("node-3")))
			}
			spread(sites...)
			client, backend := sites[1%len(sites)].instance(2), sites[2%len(sites)].backend(3)
			spread(sites...)
			red.balance(network.Service{}, backend)
			addresses := [2]string{backend.address.String() + ":7", virtual + ":7"}
			times := map[string]*[2][]time.Duration{"new": {}, "kept": {}}
			for b.Loop() {
				client.Do(func() error {
					for turn := range 4000 {
						first, second := requestTwice(b, addresses[turn%2])
						times["new"][turn%2] = append(times["new"][turn%2], first)
						times["kept"][turn%2] = append(times["kept"][turn%2], second)
					}
					return nil
				})
			}
			median := func(all []time.Duration) float64 {
				slices.Sort(all)
				return float64(all[len(all)/2]) / float64(time.Microsecond)
			}
			for kind, sides := range times {
				b.ReportMetric(median(sides[0]), "µs-"+kind+"-direct")
				b.ReportMetric(median(sides[1])-median(sides[0]), "µs-"+kind+"-more")
			}
		})
	}
}

// requestTwice times a request with its connection, and a second one on that connection.
func requestTwice(b *testing.B, address string) (first, second time.Duration) {
	begun := time.Now()
	conn, err := net.Dial("tcp4", address)
	answer := exchange(conn, err)
	first = time.Since(begun)
	if err == nil {
		defer conn.Close()
		answer = exchange(conn, nil)
	}
	if !strings.HasPrefix(answer, "red-3 ") {
		b.Error(answer)
	}
	return first, time.Since(begun) - first
}
