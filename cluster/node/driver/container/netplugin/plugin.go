// Package netplugin gives containers the ports that their node has prepared. A container has its
// port, addresses and default route before its first instruction, and a new process can take over
// at any time. Most containers get their port at the hook (hook.go). For those with an engine
// network, the package is the Docker Engine's network driver (protocol.go, and libnetwork's
// docs/remote.md).
package netplugin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

// DefaultDirectory is where the engine looks for the sockets of plugins.
const DefaultDirectory = "/run/docker/plugins"

// Name is the plugin's, and the network driver's, name of a node: ciao-<cluster>-<first 8 of the
// node id>.
func Name(clusterName, node string) string {
	return "ciao-" + clusterName + "-" + node[:min(8, len(node))]
}

// Config says which node's plugin it is.
type Config struct {
	Cluster   string       // name of the cluster
	Node      string       // id of the node
	Directory string       // of the socket; empty is DefaultDirectory
	Log       *slog.Logger // nil logs nothing
}

// Plugin answers the engine for one node. It uses net/http directly, because go-plugins-helpers
// cannot be stopped and waited for.
type Plugin struct {
	log      *slog.Logger
	listener net.Listener
	stopHook func()

	mu        sync.Mutex
	endpoints map[string]Endpoint // between the engine's CreateEndpoint and DeleteEndpoint
}

// Listen binds the node's socket and serves its hook. Calls that arrive before Run wait. The socket
// of a killed process is replaced; that of a living one is cluster.ErrConflict.
func Listen(config Config) (*Plugin, error) {
	if config.Cluster == "" || config.Node == "" {
		return nil, fmt.Errorf("network plugin: the names of the cluster and the node are missing: %w", cluster.ErrInvalid)
	}
	directory, log := cmp.Or(config.Directory, DefaultDirectory), cmp.Or(config.Log, slog.New(slog.DiscardHandler))
	if err := os.MkdirAll(directory, 0o755); err != nil {
		return nil, fmt.Errorf("network plugin: make the directory of plugin sockets: %w", err)
	}
	listener, err := bind(filepath.Join(directory, Name(config.Cluster, config.Node)+".sock"))
	if err != nil {
		return nil, err
	}
	stopHook, err := HookOf(config.Cluster, config.Node).serve(log)
	if err != nil {
		log.Warn("the node cannot use FUSE; new containers start more slowly, and those created with it cannot start", "error", err)
		stopHook = func() {}
	}
	return &Plugin{log: log, listener: listener, stopHook: sync.OnceFunc(stopHook), endpoints: map[string]Endpoint{}}, nil
}

// bind replaces the socket of a process that died, but not of one that lives.
func bind(path string) (net.Listener, error) {
	if conn, err := net.DialTimeout("unix", path, time.Second); err == nil {
		conn.Close()
		return nil, fmt.Errorf("network plugin: another process serves %s; stop it first: %w", path, cluster.ErrConflict)
	}
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("network plugin: remove the socket of a process that died: %w", err)
	}
	listener, err := net.Listen("unix", path)
	if err != nil {
		return nil, fmt.Errorf("network plugin: %w", err)
	}
	if err := os.Chmod(path, 0o600); err != nil {
		return nil, errors.Join(fmt.Errorf("network plugin: %w", err), listener.Close())
	}
	return listener, nil
}

// Run answers calls until ctx ends, then removes the hook and the socket. Call it once.
func (p *Plugin) Run(ctx context.Context) error {
	server := &http.Server{
		Handler:           p.handler(),
		ReadHeaderTimeout: time.Minute,
		ErrorLog:          slog.NewLogLogger(p.log.Handler(), slog.LevelWarn),
	}
	defer p.stopHook()
	stop := context.AfterFunc(ctx, func() {
		p.stopHook() // while the socket still keeps other processes out
		server.Close()
	})
	defer stop()
	if err := server.Serve(p.listener); !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("network plugin: %w", err)
	}
	return nil
}
