package cli_test

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/internal/terminal"
	"github.com/ciaocloud/ciao/ssntp"
	"github.com/ciaocloud/ciao/ssntp/certs"
	"github.com/ciaocloud/ciao/ssntp/ssntptest"
)

// TestTapNeedsAScheduler checks the message on a machine without a scheduler.
func TestTapNeedsAScheduler(t *testing.T) {
	parallel(t)
	nobody(t)
	directory := t.TempDir()
	file := filepath.Join(directory, "cluster.yaml")
	text := "api_version: ciao/v1\nname: test\nscheduler: {addresses: ['127.0.0.1:8888'], directory: " + directory + "}\nnetwork: {underlay: lo}\n"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	refuses(t, 8, []string{"ssntp", "tap", "--config", file}, "no scheduler", "on this machine")
	refuses(t, 2, []string{"ssntp", "tap", "--config", file, "-o", "xml"}, "xml")
	refuses(t, 3, []string{"ssntp", "tap", "--config", filepath.Join(directory, "missing")}, "no cluster file")
}

// TestTap shows what a node sends through the scheduler, as text and as JSON, until Ctrl-C.
func TestTap(t *testing.T) {
	parallel(t)
	nobody(t)
	file, agent := scheduler(t)
	id := agent.Identity().ID.String()
	for name, test := range map[string]struct {
		args []string
		want string
	}{
		"text": {nil, `^TIME +FROM +ROLES +TO +OPERAND +BYTES\n(.* scheduler .*\n)*\d\d:\d\d:\d\d\.\d{6} +` + id + ` +agent +all +Ready +4\n$`},
		"JSON": {[]string{"-o", "json"}, `^(.*"scheduler".*\n)*{"time":"[^"]+","from":"` + id + `","roles":"agent","operand":"Ready","bytes":4,"message":\d+}\n$`},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, interrupt := context.WithCancel(t.Context())
			defer interrupt()
			shown, out := io.Pipe()
			var errs bytes.Buffer
			ended := make(chan int, 1)
			go func() {
				args := append([]string{"ssntp", "tap", "--config", file}, test.args...)
				ended <- execute(ctx, t, args, terminal.Streams{In: strings.NewReader(""), Out: out, Err: &errs})
				out.Close()
			}()
			lines := bufio.NewReader(shown)
			var text string
			// the scheduler may tell first that there is an agent
			for !strings.Contains(text, "Ready") {
				line, err := lines.ReadString('\n')
				if err != nil {
					t.Fatalf("it has ended: %v", err)
				}
				text += line
			}
			if !regexp.MustCompile(test.want).MatchString(text) {
				t.Errorf("it shows\n%s, want %s", text, test.want)
			}
			interrupt()
			if _, err := io.Copy(io.Discard, lines); err != nil { // what was on its way
				t.Error(err)
			}
			if code := <-ended; code != 130 || errs.Len() > 0 {
				t.Errorf("exit code %d after Ctrl-C, it says %q", code, errs.String())
			}
		})
	}
}

// scheduler runs one by its command, and an agent that tells it again and again that it is ready:
// nothing says when looking has begun.
func scheduler(t *testing.T) (file string, agent *ssntp.Client) {
	t.Helper()
	ca, directory, address := ssntptest.NewCA(t), t.TempDir(), ssntptest.FreeAddress(t)
	file = filepath.Join(directory, "cluster.yaml")
	text := "api_version: ciao/v1\nname: test\npki: {directory: " + directory + "}\nnetwork: {underlay: lo}\n" +
		"scheduler: {listen: '" + address + "', directory: " + directory + ", addresses: ['" + address + "']}\n"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	own, err := ca.Authority().Issue(certs.Node(ssntp.NewID(), ssntp.RoleScheduler, "127.0.0.1"))
	if err == nil {
		err = own.Save(filepath.Join(directory, "scheduler.pem"), filepath.Join(directory, "scheduler-key.pem"))
	}
	if err == nil {
		err = ca.Authority().Save(filepath.Join(directory, "ca.pem"), filepath.Join(directory, "ca-key.pem"))
	}
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	var running sync.WaitGroup
	t.Cleanup(func() { stop(); running.Wait() })
	running.Go(func() {
		var out bytes.Buffer
		if code := execute(ctx, t, []string{"run", "scheduler", "--config", file}, terminal.Streams{In: strings.NewReader(""), Out: &out, Err: &out}); code != 0 {
			t.Errorf("the scheduler ends with %d: %s", code, out.String())
		}
	})
	log := new(ssntptest.Log)
	agent, _ = ssntptest.RunClient(t, ssntp.ClientConfig{
		Addresses: []string{address}, Certificate: ssntptest.Source(ca.Certificate(ssntp.NewID(), ssntp.RoleAgent)), Roots: ca.Roots(), Handler: log.Handler(),
	})
	log.Connected(t)
	for deadline := time.Now().Add(30 * time.Second); ; {
		viewer, err := net.Dial("unix", filepath.Join(directory, "tap.sock"))
		if err == nil {
			viewer.Close()
			break
		}
		if time.Now().After(deadline) {
			t.Fatalf("the scheduler cannot be looked at: %v", err)
		}
	}
	running.Go(func() {
		tick := time.NewTicker(10 * time.Millisecond)
		defer tick.Stop()
		for ctx.Err() == nil {
			if err := agent.Send(ctx, ssntp.Frame{Operand: ssntp.Ready, Payload: []byte("room")}); err != nil && t.Context().Err() == nil {
				t.Errorf("send: %v", err)
				return
			}
			<-tick.C
		}
	})
	return file, agent
}
