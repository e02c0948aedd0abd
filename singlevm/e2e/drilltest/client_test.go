package drilltest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/internal/wait"
)

const (
	visitPeriod    = 500 * time.Millisecond // for each address
	requestTimeout = 5 * time.Second
)

// visit writes a row, reads it, and reads the page /about, through one address.
type visit struct {
	began time.Time
	done  bool
	err   error
}

// client is the site's visitor. It opens a new connection for each request.
type client struct {
	mu           sync.Mutex
	records      []*server // the machines that the site's name points to
	visits       map[*server][]*visit
	lastRow      int
	acknowledged []int
	unread       []int // acknowledged rows that a read did not find
}

// startClient visits the site until stop is called.
func startClient(ctx context.Context, records []*server) (c *client, stop func()) {
	c = &client{records: slices.Clone(records), visits: map[*server][]*visit{}}
	return c, c.start(ctx)
}

// start begins or resumes the visits.
func (c *client) start(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var group sync.WaitGroup
	group.Go(func() {
		for wait.Sleep(ctx, visitPeriod) == nil {
			for _, s := range c.addresses() {
				group.Go(func() { c.visit(ctx, s) })
			}
		}
	})
	return func() { cancel(); group.Wait() }
}

func (c *client) addresses() []*server {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.records
}

// point changes the site's address records.
func (c *client) point(records []*server) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.records = slices.Clone(records)
}

var errNoRow = errors.New("the row does not exist")

func (c *client) visit(ctx context.Context, s *server) {
	c.mu.Lock()
	c.lastRow++
	row, v := c.lastRow, &visit{began: time.Now()}
	c.visits[s] = append(c.visits[s], v)
	c.mu.Unlock()

	path := fmt.Sprint("/rows/", row)
	answer, err := request(ctx, s, http.MethodPost, path)
	if err == nil && answer != strconv.Itoa(row) {
		err = fmt.Errorf("the answer to writing row %d is %.40q", row, answer)
	}
	written := err == nil
	if written {
		if answer, err = request(ctx, s, http.MethodGet, path); err == nil && len(answer) != pageSize {
			err = fmt.Errorf("the page has %d bytes instead of %d", len(answer), pageSize)
		}
	}
	if err == nil {
		_, err = request(ctx, s, http.MethodGet, "/about")
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	v.done, v.err = true, err
	if written {
		c.acknowledged = append(c.acknowledged, row)
	}
	if errors.Is(err, errNoRow) {
		c.unread = append(c.unread, row)
	}
}

var web = http.Client{Timeout: requestTimeout, Transport: &http.Transport{DisableKeepAlives: true, DisableCompression: true}}

func request(ctx context.Context, s *server, method, path string) (string, error) {
	r, err := http.NewRequestWithContext(ctx, method, "http://"+s.Address+path, nil)
	if err != nil {
		return "", err
	}
	r.Host = "shop.test"
	response, err := web.Do(r)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	switch {
	case response.StatusCode == http.StatusGone:
		err = errNoRow
	case response.StatusCode != http.StatusOK:
		err = fmt.Errorf("%s %s: %s: %.120s", method, path, response.Status, strings.Join(strings.Fields(string(body)), " "))
	}
	return string(body), err
}

// experience summarizes the visits through an address that began at since or later.
func (c *client) experience(s *server, since time.Time) experience {
	c.mu.Lock()
	defer c.mu.Unlock()
	return summarize(c.visits[s], since)
}

// checkRows compares the database with what was acknowledged. It reports each loss once.
func (c *client) checkRows(ctx context.Context) error {
	c.mu.Lock()
	lost, unread := slices.Clone(c.acknowledged), c.unread
	c.unread = nil
	c.mu.Unlock()
	var list string
	err := within(ctx, 20*time.Second, func(ctx context.Context) (err error) {
		for _, s := range c.addresses() {
			if list, err = request(ctx, s, http.MethodGet, "/rows"); err == nil {
				break
			}
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("the rows cannot be read: %w", err)
	}
	stored := map[string]bool{}
	for id := range strings.FieldsSeq(list) {
		stored[id] = true
	}
	lost = slices.DeleteFunc(lost, func(row int) bool { return stored[strconv.Itoa(row)] })
	if len(lost)+len(unread) == 0 {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.acknowledged = slices.DeleteFunc(c.acknowledged, func(row int) bool { return slices.Contains(lost, row) })
	return fmt.Errorf("%d acknowledged rows are lost, and %d could not be read back: %.200s", len(lost), len(unread), fmt.Sprint(lost, unread))
}

// within repeats try until it succeeds. After the limit, it returns the last error that the limit
// itself has not caused.
func within(ctx context.Context, limit time.Duration, try func(context.Context) error) (last error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for {
		err := try(ctx)
		if err == nil || last == nil || ctx.Err() == nil {
			last = err
		}
		if err == nil || wait.Sleep(ctx, time.Second) != nil {
			return last
		}
	}
}
