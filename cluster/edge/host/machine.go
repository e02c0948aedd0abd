package host

import (
	"errors"
	"io/fs"
	"runtime"

	"github.com/prometheus/procfs"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
)

// cnciMemoryMiB is the node memory that the CNCI of each asker's network uses.
const cnciMemoryMiB = 64

// measureMachine returns what the machine can give to containers.
func measureMachine(reserveMiB int64) (cluster.Resources, error) {
	proc, err := procfs.NewDefaultFS()
	if err != nil {
		return cluster.Resources{}, err
	}
	memory, err := proc.Meminfo()
	if err == nil && memory.MemTotalBytes == nil {
		err = errors.New("/proc/meminfo has no MemTotal")
	}
	if err != nil {
		return cluster.Resources{}, cluster.Wrap(err, "measure the machine's memory")
	}
	return cluster.Resources{
		CPU:       cluster.CPU(runtime.NumCPU()) * cluster.VCPU,
		MemoryMiB: max(0, int64(*memory.MemTotalBytes>>20)-reserveMiB-cnciMemoryMiB),
	}, nil
}

// tcpListen is the state TCP_LISTEN (linux/include/net/tcp_states.h).
const tcpListen = 10

// machinePorts returns the ports on which the machine listens, each with a description of its user.
// It reads them from /proc, because the daemon may not bind ports below 1024 to try them.
func machinePorts() (map[edgeapi.MemberPort]string, error) {
	proc, err := procfs.NewDefaultFS()
	if err != nil {
		return nil, err
	}
	//lint:ignore SA1019 netlink needs the kernel's optional diag modules
	tcp, tcpErr := proc.NetTCP()
	//lint:ignore SA1019 as above
	tcp6, tcp6Err := proc.NetTCP6()
	udp, udpErr := proc.NetUDP()
	udp6, udp6Err := proc.NetUDP6()
	if errors.Is(tcp6Err, fs.ErrNotExist) { // the kernel has no IPv6
		tcp6Err, udp6Err = nil, nil
	}
	const user = "a program of the machine"
	ports := map[edgeapi.MemberPort]string{}
	for _, socket := range append(tcp, tcp6...) {
		if socket.St == tcpListen {
			ports[edgeapi.MemberPort{Number: uint16(socket.LocalPort)}] = user
		}
	}
	for _, socket := range append(udp, udp6...) {
		ports[edgeapi.MemberPort{Number: uint16(socket.LocalPort), UDP: true}] = user
	}
	return ports, errors.Join(tcpErr, tcp6Err, udpErr, udp6Err)
}
