package restic_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster/internal/outbound"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/cluster/node/data/restic"
	"github.com/ciaocloud/ciao/cluster/node/data/restic/proxy"
	"github.com/ciaocloud/ciao/cluster/node/data/restic/restictest"
	"github.com/ciaocloud/ciao/internal/require"
)

func passAll(http.ResponseWriter, *http.Request) bool { return false }

// asTenant gives a server on loopback a name that resolves to an address. The dialer knows only
// that server.
func asTenant(t *testing.T, settings task.Repository, resolved string) *restic.Repository {
	local, err := url.Parse(strings.TrimPrefix(settings.Address, "s3:"))
	require.NoError(t, err)
	config := restictest.Config(t)
	config.Network = outbound.Network{
		Lookup: func(context.Context, string) ([]netip.Addr, error) {
			return []netip.Addr{netip.MustParseAddr(resolved)}, nil
		},
		Links: func() ([]netip.Prefix, error) { return nil, nil },
		Dial: func(ctx context.Context, server netip.AddrPort) (net.Conn, error) {
			if server.String() != "203.0.113.9:443" {
				t.Errorf("dialled %v", server)
			}
			return new(net.Dialer).DialContext(ctx, "tcp", local.Host)
		},
	}
	settings.Address, settings.Trusted = "s3:https://"+restictest.Host+local.Path, false
	return open(t, restic.New(config), settings)
}

func TestS3(t *testing.T) {
	require.Slow(t)
	t.Parallel()
	server, content := restictest.S3(t), random(1<<20)
	settings := server.Repository
	settings.Address = server.At("new")
	r := asTenant(t, settings, "203.0.113.9")
	expect(t, "before Init", r.Ping(t.Context()), restic.ErrNoRepository)
	if created, err := r.Init(t.Context()); !created || err != nil {
		t.Fatalf("Init: %t, %v", created, err)
	}
	r = asTenant(t, server.Repository, "203.0.113.9")
	d := tree(t, content)
	files, err := r.BackupDirectory(t.Context(), d, nil, nil)
	require.NoError(t, err)
	disk, err := stream(t.Context(), r, content)
	require.NoError(t, err)
	target := t.TempDir() + "/files"
	require.NoError(t, r.Restore(t.Context(), files.ID, restic.Target{Path: target, Bytes: files.Bytes}, nil))
	if got, want := describe(t, target), describe(t, d.Source); got != want {
		t.Errorf("restored\n%s\nwant\n%s", got, want)
	}
	hold(t, r, server.Directory+"/ready")()
	require.NoError(t, r.Forget(t.Context(), []string{files.ID}))
	require.NoError(t, r.Prune(t.Context()))
	require.NoError(t, r.Check(t.Context(), 100))

	for _, address := range []string{
		server.At("ready"), strings.Replace(server.At("ready"), "127.0.0.1", "localhost", 1), server.Front(t, false, passAll).Address,
	} {
		settings.Address = address
		if got, err := read(t.Context(), open(t, restictest.Runner(t), settings), disk.ID, disk.Bytes); err != nil || !bytes.Equal(got, content) {
			t.Errorf("%s: read %d bytes, %v", address, len(got), err)
		}
	}
}

func TestS3BehindAProxy(t *testing.T) {
	require.Slow(t)
	t.Parallel()
	server, config := restictest.S3(t), restictest.Config(t)
	upstream := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		far, err := net.Dial("tcp", server.Address)
		if err != nil || r.RequestURI != restictest.Host+":443" {
			t.Errorf("%s: %v", r.RequestURI, err)
			return
		}
		near, _, _ := http.NewResponseController(w).Hijack()
		defer near.Close()
		io.WriteString(near, "HTTP/1.0 200 Connection established\r\n\r\n")
		go func() { io.Copy(far, near); far.Close() }()
		io.Copy(near, far)
	}))
	defer upstream.Close()
	config.Network.Upstream.For = func(*url.URL) (*url.URL, error) { return url.Parse(upstream.URL) }
	config.Network.Lookup = func(context.Context, string) ([]netip.Addr, error) { return nil, nil }
	settings := server.Repository
	settings.Address = strings.Replace(settings.Address, server.Address, restictest.Host, 1)
	_, err := stream(t.Context(), open(t, restic.New(config), settings), random(1<<20))
	require.NoError(t, err)
}

func TestS3WrongSettings(t *testing.T) {
	require.Slow(t)
	t.Parallel()
	server, runner := restictest.S3(t), restictest.Runner(t)
	plain := strings.Replace(server.Front(t, false, passAll).Address, "http:", "https:", 1)
	for name, c := range map[string]struct {
		change func(*task.Repository)
		want   error
	}{
		"password": {func(r *task.Repository) { r.Access.Password = "hunter2" }, restic.ErrPassword},
		"key":      {func(r *task.Repository) { r.Access.AccessKeyID = "hunter2" }, restic.ErrCredentials},
		"secret":   {func(r *task.Repository) { r.Access.SecretAccessKey = "hunter2" }, restic.ErrCredentials},
		"CA":       {func(r *task.Repository) { r.Access.CA = "" }, restic.ErrCertificate},
		"no TLS":   {func(r *task.Repository) { r.Address = plain }, restic.ErrCertificate},
		"bucket":   {func(r *task.Repository) { r.Address = "s3:https://" + server.Address + "/other" }, restic.ErrNoRepository},
	} {
		settings := server.Repository
		c.change(&settings)
		expect(t, name, open(t, runner, settings).Ping(t.Context()), c.want, "hunter2", server.Repository.Access.SecretAccessKey)
	}
	expect(t, "a private address", asTenant(t, server.Repository, "10.1.2.3").Ping(t.Context()), proxy.ErrRefused, "10.1.2.3")
	redirecting := server.Front(t, true, func(w http.ResponseWriter, r *http.Request) bool {
		http.Redirect(w, r, "https://elsewhere.example.test"+r.URL.Path, http.StatusTemporaryRedirect)
		return true
	})
	expect(t, "a redirect", asTenant(t, redirecting, "203.0.113.9").Ping(t.Context()), proxy.ErrRefused)
}

func TestS3FailsMidway(t *testing.T) {
	require.Slow(t)
	t.Parallel()
	server := restictest.S3(t)
	secret := server.Repository.Access.SecretAccessKey
	earlier, err := stream(t.Context(), open(t, restictest.Runner(t), server.Repository), []byte("earlier"))
	require.NoError(t, err)
	for name, c := range map[string]struct {
		fault http.HandlerFunc
		speed int // of the watchdog's clock
		want  error
	}{
		"stalls": {func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }, 1000, restic.ErrStalled},
		"fails":  {refuse(500, "Broken", strings.Repeat("noise\t", 1000)+secret), 200, restic.ErrFailed},
		"full":   {refuse(507, "XMinioStorageFull", "Storage backend has reached its minimum free drive threshold."), 1, restic.ErrFull},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			runner := restictest.Runner(t)
			hurry := runner.Hurry(c.speed)
			r := open(t, runner, server.Front(t, true, func(w http.ResponseWriter, r *http.Request) bool {
				if r.Method != http.MethodPut || !strings.Contains(r.URL.Path, "/data/") {
					return false
				}
				io.Copy(io.Discard, r.Body)
				hurry()
				c.fault(w, r)
				return true
			}))
			_, err := stream(t.Context(), r, random(1<<20))
			if name == "fails" && errors.Is(err, restic.ErrStalled) {
				c.want = restic.ErrStalled // with this clock, a pause between retries may be too long
			}
			expect(t, name, err, c.want, secret)
			if got, err := read(t.Context(), open(t, restictest.Runner(t), server.Repository), earlier.ID, earlier.Bytes); string(got) != "earlier" {
				t.Errorf("the earlier backup has %q, %v", got, err)
			}
		})
	}
}
