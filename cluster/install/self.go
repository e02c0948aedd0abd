package install

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"reflect"
	"strconv"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/install/supervise"
	"github.com/ciaocloud/ciao/internal/wait"
)

// Deadlines, which the cluster's time scale multiplies.
const (
	readyLimit  = time.Minute     // until a node whose daemons were started is ready
	emptyLimit  = 5 * time.Minute // until its instances are elsewhere
	forgetLimit = time.Minute     // until the cluster knows that it is not connected
)

// Await waits until the member's node can take instances. One that is being evacuated counts as
// ready. The error is the last reason why it was not.
func (m Member) Await(ctx context.Context) (node api.Node, err error) {
	var cut cutOff
	var down outage
	err = m.poll(ctx, http.MethodGet, "", readyLimit, func(now api.Self, _ bool, err error) (bool, error) {
		switch node = now.Node; {
		case down.lasts(err):
			return true, err
		case errors.Is(err, cluster.ErrNotFound):
			return false, errors.New("the node is not connected yet")
		case err != nil:
			return false, err
		case node.State != cluster.NodeReady && node.State != cluster.NodeMaintenance:
			return cut.lasts(node), fmt.Errorf("the node is %s: %s", node.State, cmp.Or(node.Reason, "no reason is known"))
		case node.MemoryMiB == 0:
			return false, errors.New("the node is connected, and has not reported yet")
		}
		return true, nil
	})
	return node, err
}

// AwaitController waits until the member's own controller answers, whatever the state of its node.
// One that waits for a quorum counts, because the others may be started next.
func (m Member) AwaitController(ctx context.Context, daemons supervise.Supervisor) error {
	if err := m.awaitOwnController(ctx, false); err != nil {
		return fmt.Errorf("%w: the controller does not answer: %w", cluster.ErrTimeout, cmp.Or(supervise.Trouble(ctx, daemons), err))
	}
	return nil
}

// awaitOwnController waits until the member's own controller answers, or until it serves requests.
func (m Member) awaitOwnController(ctx context.Context, serving bool) error {
	settings, err := config.Load(m.ClusterFile())
	if err != nil {
		return err
	}
	c, err := connect(settings)
	if err != nil {
		return err
	}
	defer c.close()
	c.ownOnly = true
	return c.poll(ctx, http.MethodGet, "", readyLimit, func(_ api.Self, _ bool, err error) (bool, error) {
		_, answered := errors.AsType[*api.Problem](err)
		if err == nil || answered && !errors.Is(err, cluster.ErrUnavailable) || !serving && causeOf(err) != "" {
			return true, nil
		}
		return false, err
	})
}

// self asks once how the cluster sees the member's node.
func (m Member) self(ctx context.Context) (self api.Self, err error) {
	err = m.poll(ctx, http.MethodGet, "", readyLimit, func(now api.Self, _ bool, err error) (bool, error) {
		self = now
		return true, err
	})
	return self, err
}

// HandOver moves the instances of the member's node to other nodes, and waits for that. User data
// that would be lost is an error at once. So is an instance that no other node takes, unless the
// caller is patient. It also demotes a controller, whose daemons must run until it returns.
func (m Member) HandOver(ctx context.Context, patient bool) error {
	var demoting bool
	return m.poll(ctx, http.MethodDelete, "", emptyLimit, func(node api.Self, gone bool, err error) (bool, error) {
		demoting = demoting || node.Membership != ""
		empty := node.Instances == 0 && node.MemoryMiBAllocated == 0
		switch {
		case demoting && unserved(err): // the controllers are changing their leader
			return false, err
		case gone || err != nil || empty && node.Membership == "":
			return true, err
		case len(node.Staying) > 0 && !patient:
			return true, fmt.Errorf("%w: no other node takes %s: %s", cluster.ErrConflict, node.Staying[0].Name, node.Staying[0].Reason)
		case empty:
			return false, fmt.Errorf("%w: the node is still a controller (%s); repeat the command to continue", cluster.ErrTimeout, node.Membership)
		}
		return false, fmt.Errorf("%w: %d instances are still on the node; see `ciao list events`, and repeat the command to continue", cluster.ErrTimeout, node.Instances)
	})
}

// dataPoll is the pause between two questions about a node's moves.
const dataPoll = 250 * time.Millisecond

// moveData evacuates the member's node with its data, and returns when no instance and no data is
// left on it. It waits as long as that makes progress, which it reports.
func (m Member) moveData(ctx context.Context, report func(api.Node)) error {
	query, last := "?with_data=true&retry=true", api.Node{}
	for {
		var advanced bool
		err := m.poll(ctx, http.MethodDelete, query, emptyLimit, func(now api.Self, gone bool, err error) (bool, error) {
			switch {
			case last.ID != "" && unserved(err): // a controller restarts, or the leader changes
				return false, err
			case gone || err != nil || now.Instances == 0 && now.Remaining.Items == 0 && len(now.Staying) == 0:
				return true, err
			}
			advanced = last.ID == "" || now.Instances != last.Instances || !reflect.DeepEqual(now.Remaining, last.Remaining)
			last = now.Node
			report(last)
			_ = wait.Sleep(ctx, scaled(dataPoll)) // the next request fails
			return advanced, fmt.Errorf("%w: the node is not empty yet; see `ciao list moves`, and repeat the command to continue", cluster.ErrTimeout)
		})
		if !advanced || ctx.Err() != nil {
			return err
		}
		query = "?with_data=true"
	}
}

// Forget has the cluster forget the member's node, whose launcher has ended, and revoke its
// certificate. A cluster that refuses the certificate has done so. lost gives up what the node has.
func (m Member) Forget(ctx context.Context, lost bool) error {
	return m.poll(ctx, http.MethodDelete, "?lost="+strconv.FormatBool(lost), forgetLimit, func(_ api.Self, gone bool, err error) (bool, error) {
		if gone || errors.Is(err, cluster.ErrPermission) || errors.Is(err, cluster.ErrNotFound) {
			return true, nil
		}
		return false, cmp.Or(err, fmt.Errorf("%w: the cluster still considers the node connected; repeat the command to continue", cluster.ErrTimeout))
	})
}

// judge says whether polling is done, and what is wrong otherwise.
type judge func(node api.Self, gone bool, err error) (done bool, problem error)

// poll repeats a request about the member's node, on one connection, until judge is done with the
// answer or the time is up. It returns the last error of judge that says more than that.
func (m Member) poll(ctx context.Context, method, query string, limit time.Duration, judge judge) error {
	settings, err := config.Load(m.ClusterFile())
	if err != nil {
		return err
	}
	c, err := connect(settings)
	if err != nil {
		return err
	}
	defer c.close()
	return c.poll(ctx, method, query, limit, judge)
}

func (c *connection) poll(ctx context.Context, method, query string, limit time.Duration, judge judge) (problem error) {
	ctx, cancel := context.WithTimeout(ctx, c.scaled(limit))
	defer cancel()
	for began := time.Now(); ; {
		var node api.Self
		gone, err := c.call(ctx, method, api.SelfPath+query, nil, &node)
		done, err := judge(node, gone, err)
		if err == nil || problem == nil || ctx.Err() == nil {
			problem = err
		}
		if done {
			return problem
		}
		// The pauses grow, so that a controller that starts slowly is not kept busy.
		select {
		case <-ctx.Done():
			return problem
		case <-time.After(min(max(c.scaled(20*time.Millisecond), time.Since(began)/20), c.scaled(time.Second))):
		}
	}
}
