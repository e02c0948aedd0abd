package daemon

import (
	"context"
	"log/slog"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster/ingress/host"
	"github.com/ciaocloud/ciao/cluster/install/supervise"
	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/cluster/network/kernel"
)

// IngressRole is the role of the ingress proxy, which reads no cluster file.
const IngressRole = "ingress"

func runIngress(ctx context.Context, e Environment) error { return host.RunProxy(ctx, e.Log) }

// ingress makes the node's side of the ingress, whose proxy is this very program in another role.
// It is nil if the node has no real network. opened is called when the ports have changed hands.
func (n node) ingress(of network.NodeNetwork, opened func(context.Context)) (*host.Host, error) {
	node, is := of.(*kernel.Node)
	if !is {
		return nil, nil
	}
	edition, err := n.edition()
	if err != nil {
		return nil, err
	}
	var level slog.Level
	_ = level.UnmarshalText([]byte(n.Config.LogLevel)) // config has validated it
	// The proxy needs nothing of the environment but the mark of the cluster's processes.
	environment := slices.DeleteFunc(os.Environ(), func(variable string) bool { return !strings.HasPrefix(variable, supervise.Mark+"=") })
	var forwarders *kernel.Forwarders
	if n.sharesPorts() {
		forwarders = node.Ingress().Forwarders(daemonPorts(n.Config))
	}
	return host.New(host.Config{
		Network:     node.Ingress(),
		Forwarders:  forwarders,
		Directory:   host.Directory(n.Config.Launcher.Directory),
		Program:     "/proc/self/exe", // an upgrade may have replaced the file
		Arguments:   []string{os.Args[0], "run", IngressRole},
		Environment: environment,
		Edition:     edition,
		MemoryMiB:   proxyMemoryMiB(),
		Opened:      opened,
		TimeScale:   n.Config.TimeScale,
		LogLevel:    level,
		Logger:      n.logger,
	}), nil
}

// proxyMemoryMiB is half of the machine's memory, which the proxy shares with instances, and at
// least 1 GiB.
func proxyMemoryMiB() int64 {
	var machine unix.Sysinfo_t
	_ = unix.Sysinfo(&machine) // it fails only for a bad pointer
	return max(1024, int64(machine.Totalram)*int64(machine.Unit)>>20/2)
}
