package cli_test

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/internal/terminal"
)

func TestWebOpensAsTheRightCaller(t *testing.T) {
	parallel(t)
	become(t, apiservertest.New(t))
	for flags, want := range map[string]struct{ caller, path string }{
		"":               {"root", "/"},
		"--tenant blue":  {"someone", "/t/blue/"},
		"--tenant green": {"root", "/t/green/"},
	} {
		ctx, interrupt := context.WithCancel(t.Context())
		out, written := io.Pipe()
		var errs strings.Builder
		code := make(chan int)
		go func() {
			ended := execute(ctx, t, strings.Fields("web --no-browser --port 0 "+flags), terminal.Streams{In: strings.NewReader(""), Out: written, Err: &errs})
			written.Close()
			code <- ended
		}()
		lines := bufio.NewScanner(out)
		lines.Scan()
		jar, _ := cookiejar.New(nil)
		response, err := (&http.Client{Jar: jar}).Get(lines.Text())
		if err != nil {
			t.Errorf("%q: %v", flags, err)
		} else if response.Body.Close(); response.StatusCode != http.StatusOK || response.Request.URL.Path != want.path {
			t.Errorf("%q: %s at %s", flags, response.Status, response.Request.URL)
		}
		interrupt()
		if more, code := lines.Scan(), <-code; more || code != 0 || !strings.Contains(errs.String(), "as "+want.caller+" ") {
			t.Errorf("%q: exit code %d, more output %t, standard error:\n%s", flags, code, more, &errs)
		}
	}
}

func TestWebFailsBeforeItPrintsALink(t *testing.T) {
	parallel(t)
	become(t, apiservertest.New(t))
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	_, port, _ := net.SplitHostPort(taken.Addr().String())
	refuses(t, 4, []string{"web", "--port", port}, "choose another port")
	refuses(t, 2, []string{"web", "--port", "65536"}, "--port")
	refuses(t, 3, []string{"web", "--tenant", "nosuch"}, "nosuch")
	taken.Close()
	refuses(t, 8, []string{"web", "--controller", taken.Addr().String()}, "cannot reach")
}
