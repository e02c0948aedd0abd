package kernel

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/netip"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/cluster/network/netns"
)

// SpacesConfig configures the namespaces of CNCIs on a network node.
type SpacesConfig struct {
	Cluster string
	Node    string // id of the network node, which owns them
	Parent  string // link to the underlay in the host's namespace
	Host    string // path of the namespace that has Parent; empty is the process's own
	// CNCIs leave by the machine's own address, and need no Parent
	Shared bool
	// Remove does not release the lease, because the underlay and its DHCP server are removed as
	// well
	Final bool
	Log   *slog.Logger
}

// Spaces makes and removes the namespaces of CNCIs on one network node. Its methods may be called
// from many goroutines, but for one CNCI only one at a time.
type Spaces struct {
	config SpacesConfig
	kind   string // in names and marks: cnci, or forwarder
}

// NewSpaces does not touch the kernel.
func NewSpaces(config SpacesConfig) *Spaces {
	config.Log = cmp.Or(config.Log, slog.New(slog.DiscardHandler))
	return &Spaces{config: config, kind: "cnci"}
}

// Create makes the namespace of a CNCI with a link to the underlay, or completes the one that the
// node's network has made for the CNCI's port, and returns its path.
func (s *Spaces) Create(_ context.Context, instance string) (path string, err error) {
	return s.Path(instance), cluster.Wrap(s.create(instance), "make the namespace of CNCI %s", instance)
}

func (s *Spaces) create(instance string) error {
	host, err := netns.Open(s.config.Host)
	if err != nil {
		return err
	}
	defer host.Close()
	namespace, err := s.open(instance)
	if err != nil {
		return err
	}
	defer namespace.Close()
	if s.config.Shared {
		return s.joinWayOut(namespace, instance)
	}
	return addUnderlay(host, namespace, s.config.Parent, network.UnderlayMAC(s.config.Cluster, instance), s.marks(instance)[1])
}

// Remove ends every process in the CNCI's namespace, releases its underlay address, and removes the
// namespace with all its links. A namespace that does not exist, or belongs to another node, counts
// as removed.
func (s *Spaces) Remove(ctx context.Context, instance string) error {
	name := s.name(instance)
	err := endNamespace(name, s.marks(instance), func(namespace *os.File) error {
		if err := endProcesses(ctx, namespace); err != nil {
			return err
		}
		if err := removeRunDirectory(s.config.Cluster, instance); err != nil {
			return err
		}
		if err := removeSibling(s.config.Host, instance); err != nil {
			return err
		}
		if s.config.Final || s.config.Shared {
			return nil
		}
		return releaseUnderlay(ctx, namespace, netip.Prefix{}, s.config.Log)
	})
	if err == nil && s.config.Shared {
		err = removeTables(s.config.Host, network.PublishedTable(s.config.Cluster, instance))
	}
	return cluster.Wrap(err, "remove the namespace of CNCI %s", instance)
}

// Signal sends a signal to every process in the CNCI's namespace, if that exists.
func (s *Spaces) Signal(instance string, number unix.Signal) error {
	namespace, err := netns.Open(s.Path(instance))
	// a namespace that is being removed loses its marks first, and then its name
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, cluster.ErrConflict) {
		return nil
	}
	if err != nil {
		return err
	}
	defer namespace.Close()
	return cluster.Wrap(signal(namespace, number), "in the namespace of CNCI %s", instance)
}

// Path is the path of the CNCI's namespace, which may not exist.
func (s *Spaces) Path(instance string) string {
	return netns.Path(s.name(instance))
}

// List lists the CNCIs of this node that have a namespace.
func (s *Spaces) List(ctx context.Context) ([]string, error) {
	entries, err := os.ReadDir(netns.Directory)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("list network namespaces: %w", err)
	}
	var found []string
	for _, entry := range entries {
		if !strings.HasPrefix(entry.Name(), "ciao-"+s.config.Cluster+"-"+s.kind+"-") {
			continue
		}
		namespace, err := netns.Open(netns.Path(entry.Name()))
		if err != nil {
			continue // it is being removed, or its maker died early
		}
		marks, err := readMarks(namespace)
		namespace.Close()
		if err != nil || len(marks) != 2 {
			continue
		}
		instance, ok := strings.CutPrefix(marks[1], network.Mark(s.config.Cluster, s.kind, ""))
		if ok && slices.Equal(marks, s.marks(instance)) {
			found = append(found, instance)
		}
	}
	return found, nil
}

func (s *Spaces) marks(instance string) []string {
	return []string{network.Mark(s.config.Cluster, "node", s.config.Node), network.Mark(s.config.Cluster, s.kind, instance)}
}

func (s *Spaces) name(instance string) string {
	return network.RouterNamespace(s.config.Cluster, s.kind, instance)
}

// open opens a namespace, and makes it if necessary.
func (s *Spaces) open(instance string) (*os.File, error) {
	return markedNamespace(s.name(instance), s.marks(instance)...)
}
