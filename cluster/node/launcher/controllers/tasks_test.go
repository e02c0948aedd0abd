package controllers_test

import (
	"context"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster/node/launcher/controllers"
	"github.com/ciaocloud/ciao/internal/require"
)

// child logs its start, and waits until the test gives it an exit status or removes the directory.
const child = `echo "$1" >>log; until [ -s status ] || ! [ -e log ]; do sleep 0.01; done; read s <status; rm status; echo "=$s" >>log; exit "$s"`

type machine struct {
	*testing.T
	dir string
}

// launcher runs tasks until stop.
func (m machine) launcher() (tasks *controllers.Tasks, stop func()) {
	tasks = controllers.NewTasks(controllers.TasksConfig{
		Command: func(id string) *exec.Cmd {
			command := exec.Command("sh", "-c", child, "sh", id)
			command.Dir = m.dir
			return command
		},
		TimeScale: 0.01,
		Logger:    slog.New(slog.DiscardHandler),
	})
	ctx, cancel := context.WithCancel(m.Context())
	var running sync.WaitGroup
	running.Go(func() { _ = tasks.Run(ctx) })
	stop = func() { cancel(); running.Wait() }
	m.Cleanup(stop)
	return tasks, stop
}

func (m machine) exit(status string) {
	require.NoError(m, os.WriteFile(filepath.Join(m.dir, "status"), []byte(status+"\n"), 0o600))
}

// logs waits until the children have logged exactly this.
func (m machine) logs(want string) {
	m.Helper()
	for deadline := time.Now().Add(3 * time.Minute); ; time.Sleep(5 * time.Millisecond) {
		data, _ := os.ReadFile(filepath.Join(m.dir, "log")) // the first child creates it
		got := strings.Join(strings.Fields(string(data)), " ")
		if got == want {
			return
		}
		if !strings.HasPrefix(want, got) || time.Now().After(deadline) {
			m.Fatalf("the children logged %q, want %q", got, want)
		}
	}
}

func TestTaskIsRepeatedUntilItSucceedsOrIsReplaced(t *testing.T) {
	m := machine{t, t.TempDir()}
	tasks, _ := m.launcher()
	tasks.Want("a")
	m.logs("a")
	m.exit("1")
	m.logs("a =1 a")
	tasks.Want("a") // the leader repeats itself
	m.exit("0")
	m.logs("a =1 a =0")
	tasks.Want("a")
	tasks.Want("b")
	m.logs("a =1 a =0 b")
	tasks.Want("c")
	m.exit("1")
	m.logs("a =1 a =0 b =1 c")
	m.exit("0")
	m.logs("a =1 a =0 b =1 c =0")
}

func TestChildOutlivesItsLauncher(t *testing.T) {
	m := machine{t, t.TempDir()}
	tasks, stop := m.launcher()
	tasks.Want("a")
	m.logs("a")
	stop()
	m.exit("0")
	m.logs("a =0")
}
