package cli

import (
	"sync"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
)

// quietFor is how long `run --rm` shows no progress.
const quietFor = 3 * time.Second

// showIfSlow is watchQuietly for a command that mostly resumes a cached set-up.
func (c *command) showIfSlow(work func(instance.Report) (ccloudvm.Instance, error)) error {
	return c.watchQuietly(quietFor, func(report instance.Report) error {
		_, err := work(printable(report))
		return err
	})
}

// watchQuietly shows the progress of work only if it is slow or fails. Otherwise it shows just the
// messages, such as warnings.
func (c *command) watchQuietly(patience time.Duration, work func(instance.Report) error) error {
	var mu sync.Mutex
	var held []instance.Event
	var show *progress
	began := time.Now()
	reveal := sync.OnceFunc(func() {
		mu.Lock()
		defer mu.Unlock()
		show = newProgress(c.streams.Err, began)
		for _, e := range held {
			show.event(e)
		}
	})
	slow := time.AfterFunc(patience, reveal)
	err := work(func(e instance.Event) {
		mu.Lock()
		defer mu.Unlock()
		if show != nil {
			show.event(e)
		} else {
			held = append(held, e)
		}
	})
	if !slow.Stop() || err != nil || time.Since(began) >= patience {
		reveal()
		show.close(err)
		return err
	}
	for _, e := range held {
		if e.Kind == instance.Message {
			c.say("%s", e.Text)
		}
	}
	return nil
}
