package recoverytest

import (
	"context"
	"io"
	"net/http"
	"path"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver"
	"github.com/ciaocloud/ciao/cluster/controller/apps/secret"
	"github.com/ciaocloud/ciao/cluster/controller/auth/audit"
	"github.com/ciaocloud/ciao/cluster/controller/auth/user"
	"github.com/ciaocloud/ciao/cluster/controller/data/backup"
	"github.com/ciaocloud/ciao/cluster/controller/ha/members"
	"github.com/ciaocloud/ciao/cluster/controller/status/notify"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/controller/usecase"
	"github.com/ciaocloud/ciao/cluster/deploy/compose"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/internal/wait"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// latency is how long a request takes. It also keeps clients from polling often.
const latency = 200 * time.Millisecond

// front is the API of one world after another, because registering its routes takes longer than
// playing a sequence. It is also the store of its parts, which stands for the present world's.
type front struct {
	store.Store
	tasks task.Runner

	controller *usecase.Controller
	vault      *secret.Vault
	server     *apiserver.Server
	channels   *notify.Manager
	inbox      inbox
	client     *client.Client
	files      map[string]*compose.Project // by their text
	directory  string
}

func newFront(t *testing.T) *front {
	f := &front{files: map[string]*compose.Project{}, directory: t.TempDir()}
	authority, err := certs.NewAuthority("test", 0)
	require.NoError(t, err)
	f.controller, err = usecase.New(usecase.Config{Store: f, Address: address, KeepDeleted: cluster.DefaultKeepDeleted})
	require.NoError(t, err)
	f.vault, err = secret.New(f, authority)
	require.NoError(t, err)
	tasks := func(ctx context.Context, node string, request task.Request, report task.Report) (task.Result, error) {
		return f.tasks(ctx, node, request, report)
	}
	f.inbox.messages = map[string][]cluster.Notification{}
	f.channels = &notify.Manager{Store: f, Vault: f.vault, Sender: &f.inbox}
	f.server = apiserver.New(apiserver.Config{
		Controller: f.controller,
		Secrets:    f.vault,
		Channels:   f.channels,
		Users:      user.New(user.Config{Store: f, Vault: f.vault}),
		Backups:    &backup.Manager{Store: f, Vault: f.vault, Tasks: tasks},
		Members:    &members.Manager{Store: f, Unfit: members.ErrMemoryStore},
		Audit:      audit.New(f, nil),
	})
	anonymous, err := client.New(client.Config{Controller: address, Anonymous: true})
	require.NoError(t, err)
	f.client = anonymous.WithTransport(f)
	return f
}

// RoundTrip passes a request to the server without a connection.
func (f *front) RoundTrip(request *http.Request) (*http.Response, error) {
	if err := wait.Sleep(request.Context(), latency); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(request.Context())
	received := request.Clone(ctx)
	received.URL.Path = path.Join("/", received.URL.Path)
	if received.Body == nil {
		received.Body = http.NoBody
	}
	reader, writer := io.Pipe()
	context.AfterFunc(ctx, func() { writer.CloseWithError(ctx.Err()) })
	w := &responseWriter{Writer: writer, header: http.Header{}, status: make(chan int, 1)}
	go func() {
		defer writer.Close()
		f.server.ServeHTTP(w, received)
		w.Flush()
	}()
	return &http.Response{StatusCode: <-w.status, Header: w.header, Body: responseBody{reader, cancel}, Request: request}, nil
}

// responseWriter streams a response, as watches need.
type responseWriter struct {
	io.Writer
	header http.Header
	status chan int
	once   sync.Once
}

func (w *responseWriter) Header() http.Header    { return w.header }
func (w *responseWriter) WriteHeader(status int) { w.once.Do(func() { w.status <- status }) }
func (w *responseWriter) Flush()                 { w.WriteHeader(http.StatusOK) }

func (w *responseWriter) Write(data []byte) (int, error) {
	w.Flush()
	_, _ = w.Writer.Write(data) // the client has left, for which huma would panic
	return len(data), nil
}

func (*responseWriter) SetWriteDeadline(time.Time) error { return nil }

// responseBody ends its request when it is closed.
type responseBody struct {
	io.Reader
	cancel context.CancelFunc
}

func (b responseBody) Close() error { b.cancel(); return nil }

// load translates a Compose file, which it parses only once.
func (f *front) load(text string) (*compose.Project, error) {
	if f.files[text] == nil {
		loaded, err := compose.Load(context.Background(), compose.Options{Files: []string{"-"}, Stdin: strings.NewReader(text), WorkingDir: f.directory})
		if err != nil {
			return nil, err
		}
		f.files[text] = loaded
	}
	files := *f.files[text]
	return &files, files.Retranslate(nil, compose.Grants{}, false) // up edits its files
}
