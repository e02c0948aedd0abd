package restictest

import (
	"bufio"
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/internal/child"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
	"github.com/ciaocloud/ciao/internal/require"
)

// Names of every [Server].
const (
	Bucket = "backups"
	// Host is in the server's certificate, beside localhost and the server's address. Nothing
	// resolves it.
	Host = "s3.example.test"
)

// Server is `rclone serve s3` over TLS. Its bucket has an empty repository at the path "ready".
type Server struct {
	Address    string          // IP:PORT
	Directory  string          // holds the bucket's objects; the server notices changes within a second
	Repository task.Repository // "ready", with the server's keys and certificate; it is trusted

	certificate tls.Certificate
}

var listening = lazyregexp.New(`https://([0-9.]+:[0-9]+)`)

// S3 starts a server on loopback. It skips the test if there is no rclone, unless REQUIRE names s3.
func S3(t testing.TB) *Server {
	t.Helper()
	return S3At(t, net.IPv4(127, 0, 0, 1))
}

// S3At is [S3] on another IPv4 address of a test machine.
func S3At(t testing.TB, ip net.IP) *Server {
	t.Helper()
	program, root, files := rclone(t), t.TempDir(), t.TempDir()
	s := &Server{Directory: filepath.Join(root, Bucket)}
	Initialize(t, filepath.Join(s.Directory, "ready"))
	certificate, key := selfSigned(t, ip)
	var err error
	s.certificate, err = tls.X509KeyPair(certificate, key)
	require.NoError(t, errors.Join(err, os.WriteFile(files+"/certificate", certificate, 0o600), os.WriteFile(files+"/key", key, 0o600)))
	access := task.Access{Password: Password, AccessKeyID: rand.Text(), SecretAccessKey: rand.Text(), CA: string(certificate)}
	server := exec.Command(program, "serve", "s3", root, "--addr", ip.String()+":0", "--cert", files+"/certificate", "--key", files+"/key",
		"--auth-key", access.AccessKeyID+","+access.SecretAccessKey, "--dir-cache-time", "1s", "--config", "/dev/null", "--cache-dir", files)
	output, err := server.StderrPipe()
	require.NoError(t, err)
	started, ended := make(chan error), make(chan struct{})
	go func() {
		defer close(ended)
		defer child.Tie(server)()
		started <- server.Start()
		_ = server.Wait() // it is killed
	}()
	require.NoError(t, <-started)
	t.Cleanup(func() { _ = server.Process.Kill(); <-ended })
	late := time.AfterFunc(2*time.Minute, func() { _ = server.Process.Kill() })
	defer late.Stop()
	var said strings.Builder
	for lines := bufio.NewScanner(output); s.Address == "" && lines.Scan(); said.WriteString(lines.Text() + "\n") {
		if found := listening.FindStringSubmatch(lines.Text()); found != nil {
			s.Address = found[1]
		}
	}
	if s.Address == "" {
		t.Fatalf("rclone does not serve: %s", &said)
	}
	go func() { _, _ = io.Copy(io.Discard, output) }()
	s.Repository = task.Repository{ID: uuid.NewString(), Address: s.At("ready"), Trusted: true, Access: access}
	return s
}

// At returns the address of a repository at a path in the bucket.
func (s *Server) At(path string) string { return "s3:https://" + s.Address + "/" + Bucket + "/" + path }

// Credentials returns the server's keys as the lines of an environment file.
func (s *Server) Credentials() string {
	return "AWS_ACCESS_KEY_ID=" + s.Repository.Access.AccessKeyID + "\nAWS_SECRET_ACCESS_KEY=" + s.Repository.Access.SecretAccessKey + "\n"
}

// Front starts a server on loopback that passes requests on, unless fault reports that it has
// handled one. It returns the ready repository behind that server.
func (s *Server) Front(t testing.TB, secure bool, fault func(http.ResponseWriter, *http.Request) bool) task.Repository {
	roots := x509.NewCertPool()
	roots.AddCert(s.certificate.Leaf)
	pass := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "https", Host: s.Address})
	pass.Transport, pass.ErrorLog = &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}, log.New(io.Discard, "", 0)
	front := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !fault(w, r) {
			pass.ServeHTTP(w, r)
		}
	}))
	front.TLS, front.Config.ErrorLog = &tls.Config{Certificates: []tls.Certificate{s.certificate}}, pass.ErrorLog
	if secure {
		front.StartTLS()
	} else {
		front.Start()
	}
	t.Cleanup(front.Close)
	repository := s.Repository
	repository.Address = "s3:" + front.URL + "/" + Bucket + "/ready"
	return repository
}

// rclone finds a version with an S3 server on the PATH, or where `make test-rclone` puts one.
func rclone(t testing.TB) string {
	t.Helper()
	candidates := []string{"rclone"}
	directory, err := os.Getwd()
	require.NoError(t, err)
	for ; directory != "/"; directory = filepath.Dir(directory) {
		candidates = append(candidates, filepath.Join(directory, "bin/rclone/bin/rclone"))
	}
	for _, program := range candidates {
		if help, _ := exec.Command(program, "serve", "s3", "--help").Output(); bytes.Contains(help, []byte("--auth-key")) {
			return program
		}
	}
	require.Lack(t, "s3", "rclone 1.65 or newer is not installed (`make test-rclone` gets it)")
	return ""
}

func selfSigned(t testing.TB, ip net.IP) (certificate, key []byte) {
	t.Helper()
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	template := &x509.Certificate{
		NotBefore:             time.Now().Add(-time.Hour),
		NotAfter:              time.Now().Add(24 * time.Hour),
		IsCA:                  true,
		BasicConstraintsValid: true,
		DNSNames:              []string{Host, "localhost"},
		IPAddresses:           []net.IP{ip, net.IPv4(127, 0, 0, 1)},
	}
	template.Subject.CommonName = Host
	certificate, err = x509.CreateCertificate(rand.Reader, template, template, &private.PublicKey, private)
	require.NoError(t, err)
	key, err = x509.MarshalPKCS8PrivateKey(private)
	require.NoError(t, err)
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})
}
