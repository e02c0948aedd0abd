package simulation

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"sync"
	"syscall"

	"golang.org/x/sync/errgroup"

	"github.com/ciaocloud/ciao/internal/idleheap"
	"github.com/ciaocloud/ciao/ssntp"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// NodesRole is the hidden role of `ciao run` in which [Run] starts its own program. That program
// must then call [ServeNodes].
const NodesRole = "simulated-nodes"

// setup is the first message to the child. Requests follow, each with an answer, all in JSON. The
// child ends with its input, and so with its parent.
type setup struct {
	Config    Config
	Verbose   bool
	Authority []byte // PEM
	Scheduler string
	Directory string // of the nodes
	Store     string // the parent's directory
}

type request struct {
	Start   nodeGroup
	Cut     bool // all connections
	Collect bool // see readUsage
}

// nodeGroup is some equal nodes, numbered from First.
type nodeGroup struct {
	First, Count, Slots int
	Roles               ssntp.Role
}

type answer struct {
	Cut   int
	Dials uint64
	Usage usage
}

// child is the parent's side of the nodes' process.
type child struct {
	mu       sync.Mutex
	requests *json.Encoder
	answers  *json.Decoder
}

// startChild starts the nodes' process, which is killed when ctx ends.
func (s *simulation) startChild(ctx context.Context) (*child, error) {
	authority, err := s.authority.PEM()
	if err != nil {
		return nil, err
	}
	command := exec.CommandContext(ctx, "/proc/self/exe", "run", NodesRole)
	command.Args[0], command.Stderr = os.Args[0], os.Stderr
	input, err := command.StdinPipe()
	if err != nil {
		return nil, err
	}
	output, err := command.StdoutPipe()
	if err == nil {
		err = command.Start()
	}
	if err != nil {
		return nil, fmt.Errorf("start the process of the simulated nodes: %w", err)
	}
	s.parts.Go(func() error {
		if err := command.Wait(); ctx.Err() == nil {
			return errors.Join(errors.New("the process of the simulated nodes has ended"), err)
		}
		return nil
	})
	c := &child{requests: json.NewEncoder(input), answers: json.NewDecoder(output)}
	return c, c.requests.Encode(setup{s.config, s.logger.Enabled(ctx, slog.LevelWarn), authority, s.scheduler, s.volatile, s.directory})
}

func (c *child) ask(r request) (a answer, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err = c.requests.Encode(r); err == nil {
		err = c.answers.Decode(&a)
	}
	if err != nil {
		return a, fmt.Errorf("the simulated nodes do not answer: %w", err)
	}
	return a, nil
}

// ServeNodes is the child, and changes the settings of its whole process. It returns at the end of
// its input, or when a node fails.
func ServeNodes(input io.Reader, output io.Writer) (err error) {
	signal.Ignore(os.Interrupt, syscall.SIGTERM) // the parent ends it
	// Thousands of nodes would otherwise compete with the control plane for every processor.
	runtime.GOMAXPROCS(max(1, runtime.GOMAXPROCS(0)/2))
	go idleheap.Grow(context.Background())
	requests := json.NewDecoder(input)
	var given setup
	if err := requests.Decode(&given); err != nil {
		return err
	}
	if given.Verbose {
		given.Config.Logger = slog.New(slog.NewTextHandler(os.Stderr, nil))
	}
	config := given.Config.withDefaults()
	s := &simulation{config: config, logger: config.Logger, underlay: &addresses{}, scheduler: given.Scheduler, volatile: given.Directory}
	if s.authority, err = certs.ParseAuthority(given.Authority); err != nil {
		return err
	}
	var ctx context.Context
	s.parts, ctx = errgroup.WithContext(context.Background())
	s.parts.Go(func() error { return s.serveRequests(ctx, requests, json.NewEncoder(output)) })
	<-ctx.Done()
	if err := context.Cause(ctx); err != io.EOF {
		return err
	}
	// The parent was killed, because otherwise it kills this process.
	_ = s.parts.Wait() // its error is io.EOF
	return errors.Join(os.RemoveAll(given.Directory), os.RemoveAll(given.Store))
}

func (s *simulation) serveRequests(ctx context.Context, requests *json.Decoder, answers *json.Encoder) (err error) {
	connections := newConnections()
	for {
		var r request
		if err := requests.Decode(&r); err != nil {
			return err
		}
		for n := range r.Start.Count {
			if err := s.startNode(ctx, r.Start.First+n, r.Start.Slots, r.Start.Roles, connections.dial); err != nil {
				return err
			}
		}
		a := answer{Dials: connections.dialled()}
		if r.Cut {
			a.Cut = connections.cut()
		}
		if a.Usage, err = readUsage(r.Collect); err != nil {
			return err
		}
		if err := answers.Encode(a); err != nil {
			return err
		}
	}
}
