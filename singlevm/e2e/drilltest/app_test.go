package drilltest

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/sha256"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"testing"
	"time"

	"github.com/lib/pq"

	"github.com/ciaocloud/ciao/bat/programs"
	"github.com/ciaocloud/ciao/bat/programs/programstest"
	"github.com/ciaocloud/ciao/internal/require"
)

const (
	appProgram      = "drill-app" // the test binary's name in the application's image
	pageSize        = 32 << 10    // of a row as it is read, and of /about: many packets on every hop
	databaseTimeout = 3 * time.Second
)

func TestMain(m *testing.M) {
	if os.Args[0] == "/"+appProgram {
		if os.Args[len(os.Args)-1] == "whoami" {
			log.Fatal(serveWhoami())
		}
		log.Fatal(serveApp())
	}
	m.Run()
}

// serveApp is the application. It renews its connections often, so that it depends on DNS and on
// the load balancer, without making PostgreSQL fork for every request.
func serveApp() error {
	connector, err := pq.NewConnector("host=db user=postgres sslmode=disable")
	if err != nil {
		return err
	}
	connector.Dialer(dialer{})
	db := sql.OpenDB(connector)
	db.SetConnMaxLifetime(5 * time.Second)
	db.SetMaxOpenConns(2) // on a busy machine, more would only make each other time out
	query := func(pattern, statement string) {
		http.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			var arguments []any
			if id := r.PathValue("id"); id != "" {
				arguments = append(arguments, id)
			}
			ctx, cancel := context.WithTimeout(r.Context(), databaseTimeout)
			defer cancel()
			var answer string
			conn, err := db.Conn(ctx)
			if err == nil {
				defer conn.Close()
				err = conn.QueryRowContext(context.WithoutCancel(ctx), statement, arguments...).Scan(&answer)
			}
			switch {
			case errors.Is(err, sql.ErrNoRows):
				w.WriteHeader(http.StatusGone)
			case err != nil:
				http.Error(w, err.Error(), http.StatusInternalServerError)
			default:
				io.WriteString(w, answer)
			}
		})
	}
	query("POST /schema", "create table if not exists notes (id bigint primary key, note text); select 'done'")
	// A row comes back only with the commit's acknowledgement, because Scan reads to the end.
	query("POST /rows/{id}", "insert into notes values ($1, repeat('x', 512)) on conflict (id) do update set id = $1 returning id")
	query("GET /rows/{id}", fmt.Sprintf("select repeat(note, %d) from notes where id = $1", pageSize/512))
	query("GET /rows", "select coalesce(string_agg(id::text, ' '), '') from notes")
	http.HandleFunc("GET /version", func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, os.Getenv("APP_VERSION")) })
	http.HandleFunc("GET /about", func(w http.ResponseWriter, _ *http.Request) { w.Write(make([]byte, pageSize)) })
	return http.ListenAndServe(":8000", nil)
}

// dialer opens connections on which each exchange has a deadline.
type dialer struct{}

func (d dialer) Dial(network, address string) (net.Conn, error) {
	return d.DialTimeout(network, address, databaseTimeout)
}

func (dialer) DialTimeout(network, address string, timeout time.Duration) (net.Conn, error) {
	conn, err := net.DialTimeout(network, address, timeout)
	if err != nil {
		return nil, err
	}
	return timedConn{conn}, nil
}

type timedConn struct{ net.Conn }

func (c timedConn) Write(p []byte) (int, error) {
	if err := c.SetDeadline(time.Now().Add(databaseTimeout)); err != nil {
		return 0, err
	}
	return c.Conn.Write(p)
}

// writeAppImage writes drill-app:local as `docker save` would. It is a layer on nginx's files,
// which include wget and the C library.
func writeAppImage(t *testing.T, name string) {
	base, err := os.ReadFile(programstest.Image(t, programs.Nginx).Tar)
	require.NoError(t, err)
	program, err := os.ReadFile("/proc/self/exe")
	require.NoError(t, err)
	layer := archive(t, map[string][]byte{appProgram: program})
	require.NoError(t, os.WriteFile(name, archive(t, map[string][]byte{
		"base.tar": base, "app.tar": layer,
		"manifest.json": []byte(`[{"Config": "config.json", "RepoTags": ["drill-app:local"], "Layers": ["base.tar", "app.tar"]}]`),
		"config.json": fmt.Appendf(nil, `{"architecture": "amd64", "os": "linux", "config": {"Cmd": ["/%s"], "Env": ["PATH=/usr/bin"]},
			"rootfs": {"type": "layers", "diff_ids": ["sha256:%x", "sha256:%x"]}}`, appProgram, sha256.Sum256(base), sha256.Sum256(layer)),
	}), 0o644))
}

func archive(t *testing.T, files map[string][]byte) []byte {
	var buffer bytes.Buffer
	w := tar.NewWriter(&buffer)
	for name, content := range files {
		require.NoError(t, w.WriteHeader(&tar.Header{Name: name, Mode: 0o755, Size: int64(len(content))}))
		_, err := w.Write(content)
		require.NoError(t, err)
	}
	require.NoError(t, w.Close())
	return buffer.Bytes()
}
