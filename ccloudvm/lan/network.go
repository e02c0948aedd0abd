package lan

import (
	"context"
	"log/slog"
	"path/filepath"
	"strconv"
	"time"

	"github.com/gofrs/flock"
)

// Network is an Ethernet between machines.
type Network struct {
	// Dir has the network's sockets and its lock. It must exist, and be the user's alone.
	Dir string
	// Names answers questions for names; nil answers none.
	Names *Names
	Log   *slog.Logger
}

// Sockets are the paths in a network's directory where the QEMU of a machine gets its frames and
// where it sends them. The number tells the machine from the others of the network.
func Sockets(dir string, number int) (own, peer string) {
	own = filepath.Join(dir, strconv.Itoa(number))
	return own, own + portSuffix
}

const (
	lockName   = "lock"
	portSuffix = ".port"
)

// lookEvery is the time between looks at which machines there are, and at whether somebody carries
// the frames: the longest that a network stands still.
const lookEvery = 250 * time.Millisecond

// Serve carries the network's frames until ctx ends, or waits to do so while somebody else does.
func (n Network) Serve(ctx context.Context) {
	tick := time.NewTicker(lookEvery)
	defer tick.Stop()
	lock := flock.New(filepath.Join(n.Dir, lockName))
	defer lock.Close()
	var s *hub
	for said := ""; ; {
		if s == nil {
			locked, err := lock.TryLock()
			if err != nil && err.Error() != said {
				said = err.Error()
				n.Log.Error("cannot lock the network to forward its frames", "err", err)
			}
			if locked {
				s = newHub(n)
				defer s.close()
			}
		}
		if s != nil {
			s.look()
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}
