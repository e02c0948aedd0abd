package web_test

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"html"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/web/internal/screen"
	"github.com/ciaocloud/ciao/cluster/web/webtest"
	"github.com/ciaocloud/ciao/internal/require"
)

const terminalTab = "/t/blue/instances/box/terminal"

// withBox returns a cluster in which blue has the active instance box.
func withBox(t testing.TB, kind cluster.Kind) (*webtest.Cluster, *webtest.User) {
	t.Helper()
	c := webtest.New(t)
	owner := c.AsOwner(apiservertest.Blue)
	as, ctx := owner.Client, t.Context()
	if kind == cluster.KindVM {
		_, err := as.CreateImage(ctx, api.CreateImage{Name: "box", Format: "raw", Bytes: 1 << 20})
		require.NoError(t, err)
		_, err = as.UploadImage(ctx, "box", 0, bytes.NewReader(make([]byte, 1<<20)))
		require.NoError(t, err)
	}
	_, err := as.CreateWorkload(ctx, api.CreateWorkload{Name: "box", Kind: kind, Image: "box"})
	require.NoError(t, err)
	created, err := as.CreateInstances(ctx, api.CreateInstances{Workload: "box", Name: "box"})
	require.NoError(t, err)
	_, err = as.Wait(ctx, created, client.Active, nil)
	require.NoError(t, err)
	return c, owner
}

// awaiter opens a page's stream, and returns a function that reads it up to an event with a text.
func awaiter(t testing.TB, u *webtest.User, path string) (await func(text string)) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, u.URL+path, nil)
	require.NoError(t, err)
	request.Header.Set("Accept", "text/event-stream")
	response, err := http.DefaultClient.Do(request)
	require.NoError(t, err)
	events := bufio.NewReader(response.Body)
	return func(text string) {
		t.Helper()
		for {
			event, err := events.ReadString('\n')
			if err != nil {
				t.Fatalf("no event with %q: %v", text, err)
			}
			if strings.Contains(event, text) {
				return
			}
		}
	}
}

// inputOf returns the address to which a terminal's page posts keys.
func inputOf(t testing.TB, page webtest.Page) string {
	t.Helper()
	found := regexp.MustCompile(`data-input="([^"]+)"`).FindStringSubmatch(page.HTML)
	if found == nil {
		t.Fatalf("no terminal is open:\n%s", page.HTML)
	}
	return html.UnescapeString(found[1])
}

func typeKeys(t testing.TB, u *webtest.User, input string, sequence int, keys string) int {
	t.Helper()
	response, err := http.Post(fmt.Sprintf("%s%s&writer=w&sequence=%d", u.URL, input, sequence), "text/plain", strings.NewReader(keys))
	require.NoError(t, err)
	response.Body.Close()
	return response.StatusCode
}

// ending waits until a user's terminal has ended, and returns its page.
func ending(c *webtest.Cluster, u *webtest.User) (page webtest.Page) {
	c.Until("the end of the terminal", func() bool {
		page = u.Get(terminalTab)
		return !strings.Contains(page.HTML, "data-input")
	})
	return page
}

func TestTerminalLife(t *testing.T) {
	t.Parallel()
	c, u := withBox(t, cluster.KindContainer)
	for range 2 { // a GET opens nothing
		u.Get(terminalTab).Expect(t, 200, "No shell is open")
	}
	input := inputOf(t, u.Post(terminalTab))
	await := awaiter(t, u, terminalTab)
	typeKeys(t, u, input, 1, "echo <b>\r")
	await(`"html":"&lt;b&gt;"`)
	if again := inputOf(t, u.Post(terminalTab).Expect(t, 200, "<div>&lt;b&gt;</div>")); again != input {
		t.Error("a second POST replaced the shell")
	}
	if status := typeKeys(t, u, input, 2, strings.Repeat("x", screen.MaxInput+1)); status != http.StatusRequestEntityTooLarge {
		t.Errorf("oversized input: status %d", status)
	}
	typeKeys(t, u, input, 3, "exit 127\r")
	await(`"reload"`)
	u.Get(terminalTab).Expect(t, 200, "The shell has exited with code 127", "New shell", "<div>&lt;b&gt;</div>")

	u.Post(terminalTab, "command", `exit "127"`)
	ending(c, u).Expect(t, 200, "could not be started", `value="exit &#34;127&#34;"`, "-- exit 127")

	next := inputOf(t, u.Post(terminalTab, "command", "size", "width", "100", "height", "9999"))
	if status := typeKeys(t, u, input, 4, "x"); status != http.StatusNotFound {
		t.Errorf("a stale page typed into a newer terminal: status %d", status)
	}
	await = awaiter(t, u, terminalTab)
	await("100x100")
	u.Post(next + "&width=50&height=10")
	await("50x10")
	u.Post(strings.Replace(next, "/input", "/end", 1), "back", terminalTab).Expect(t, 200, "The command was ended")
}

func TestTerminalBelongsToItsSession(t *testing.T) {
	t.Parallel()
	c, _ := withBox(t, cluster.KindContainer)
	ann := c.Serve(c.As(cluster.RoleMember, apiservertest.Blue))
	input := inputOf(t, ann.Post(terminalTab))
	for name, other := range map[string]*webtest.User{"her other session": c.Serve(ann.Client), "an operator": c.AsOperator()} {
		other.Get(terminalTab).Expect(t, 200, "No shell is open")
		other.Post(strings.Replace(input, "/input", "/end", 1))
		if status := typeKeys(t, other, input, 1, "exit\r"); status != http.StatusNotFound {
			t.Errorf("%s typed: status %d", name, status)
		}
	}
	viewer := c.Serve(c.As(cluster.RoleViewer, apiservertest.Blue))
	viewer.Post(terminalTab).Expect(t, 403, "viewer")
}

func TestConsoleHasOneUser(t *testing.T) {
	t.Parallel()
	c, _ := withBox(t, cluster.KindVM)
	as := func(name string) *webtest.User {
		return c.Serve(c.Anonymous().WithToken(c.Session(name, cluster.RoleMember, apiservertest.Blue)))
	}
	ann, bob := as("ann"), as("bob")
	connect := func(u *webtest.User, fields ...string) {
		typeKeys(t, u, inputOf(t, u.Post(terminalTab, fields...)), 1, "echoed")
		awaiter(t, u, terminalTab)(`"html":"echoed`)
	}
	connect(ann)
	bob.Post(terminalTab)
	ending(c, bob).Expect(t, 200, "ann@blue is using this console.", "Take over")
	connect(bob, "takeover", "yes")
	ending(c, ann).Expect(t, 200, "bob@blue has taken this console over", "Take over")

	require.NoError(t, bob.Client.DeleteSession(t.Context()))
	c.Until("the end of bob's console with his session", func() bool {
		time.Sleep(200 * time.Millisecond) // each attempt is a connection
		err := ann.Client.Console(t.Context(), "box", client.Console{Input: strings.NewReader("x"), Output: hangUp{}})
		return errors.Is(err, io.ErrClosedPipe)
	})
}

type hangUp struct{}

func (hangUp) Write([]byte) (int, error) { return 0, io.ErrClosedPipe }

// BenchmarkKeyEcho measures from the POST of a key to the event with its echo, through the API, the
// controller and a launcher with a simulated shell. Keys come at a fast typist's pace.
func BenchmarkKeyEcho(b *testing.B) {
	_, u := withBox(b, cluster.KindContainer)
	input := inputOf(b, u.Post(terminalTab))
	await := awaiter(b, u, terminalTab)
	await(`"html":"$ `)
	var took []time.Duration
	for b.Loop() {
		time.Sleep(60 * time.Millisecond)
		began := time.Now()
		typeKeys(b, u, input, len(took)+1, []string{"x", "\x7f"}[len(took)%2])
		await([]string{`"html":"$ x<`, `"html":"$ <`}[len(took)%2])
		took = append(took, time.Since(began))
	}
	slices.Sort(took)
	b.ReportMetric(took[len(took)/2].Seconds()*1000, "median-ms")
	b.ReportMetric(took[len(took)*99/100].Seconds()*1000, "p99-ms")
}
