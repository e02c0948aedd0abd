package cli

import (
	encoding "encoding/binary"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"sync"
	"testing"

	"github.com/miekg/dns"
	"golang.org/x/crypto/ssh"

	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/internal/require"
)

// ownNetwork is a script that runs its arguments in new namespaces, in which 203.0.113.0/24 stands
// for the internet, and nothing else is reachable. $0 is a file for /etc/resolv.conf.
const ownNetwork = `echo nameserver 127.0.0.1 > "$0"
exec unshare --user --map-current-user --keep-caps --net --mount sh -ec '
ip link set lo up; ip route add local 203.0.113.0/24 dev lo; mount --bind "$0" /etc/resolv.conf; exec "$@"' "$0" "$@"`

// internet has the servers of that network. Every name resolves to 203.0.113.7.
type internet struct {
	mu       sync.Mutex
	contacts []string // the names that were looked up, and the protocols that reached a trap
}

func (i *internet) note(contact string) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.contacts = append(i.contacts, contact)
}

func (i *internet) seen() []string {
	i.mu.Lock()
	defer i.mu.Unlock()
	return slices.Compact(slices.Sorted(slices.Values(i.contacts)))
}

// newInternet serves DNS, SSH, PostgreSQL and the files of dir. Its traps are TCP port 8000, UDP
// port 5432, and ping.
func newInternet(t *testing.T, dir string) *internet {
	i := new(internet)
	listen := func(port int) net.Listener {
		l, err := net.Listen("tcp", fmt.Sprint(":", port))
		require.NoError(t, err)
		t.Cleanup(func() { l.Close() })
		return l
	}
	serve := func(port int, handle func(net.Conn)) {
		l := listen(port)
		go func() {
			for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
				go func() { defer conn.Close(); handle(conn) }()
			}
		}()
	}
	packets := func(network, address string) net.PacketConn {
		conn, err := net.ListenPacket(network, address)
		require.NoError(t, err)
		t.Cleanup(func() { conn.Close() })
		return conn
	}
	trap := func(name string, conn net.PacketConn) {
		if _, _, err := conn.ReadFrom(make([]byte, 1500)); err == nil {
			i.note(name)
		}
	}
	key, err := guest.GenerateKey("server")
	require.NoError(t, err)
	go dns.ActivateAndServe(nil, packets("udp4", ":53"), i)
	go http.Serve(listen(80), http.FileServer(http.Dir(dir)))
	serve(22, func(conn net.Conn) { greetSSH(conn, key.Signer) })
	serve(5432, greetPostgres)
	serve(8000, func(net.Conn) { i.note("TCP") })
	go trap("UDP", packets("udp4", ":5432"))
	go trap("ICMP", packets("ip4:icmp", "0.0.0.0"))
	return i
}

func (i *internet) ServeDNS(w dns.ResponseWriter, query *dns.Msg) {
	reply, question := new(dns.Msg).SetReply(query), query.Question[0]
	if i.note(question.Name); question.Qtype == dns.TypeA {
		reply.Answer = []dns.RR{&dns.A{Hdr: dns.RR_Header{Name: question.Name, Rrtype: dns.TypeA, Class: dns.ClassINET}, A: net.IP{203, 0, 113, 7}}}
	}
	reply.RecursionAvailable = true
	w.WriteMsg(reply)
}

// greetSSH answers any command of any user.
func greetSSH(conn net.Conn, key ssh.Signer) {
	config := &ssh.ServerConfig{NoClientAuth: true}
	config.AddHostKey(key)
	_, channels, global, err := ssh.NewServerConn(conn, config)
	if err != nil {
		return
	}
	go ssh.DiscardRequests(global)
	for wanted := range channels {
		session, requests, err := wanted.Accept()
		if err != nil {
			return
		}
		for request := range requests {
			if request.Reply(true, nil); request.Type == "exec" {
				fmt.Fprintln(session, "hello from SSH")
				session.SendRequest("exit-status", false, make([]byte, 4))
				session.Close()
			}
		}
	}
}

// greetPostgres accepts a client that asks for no encryption, and answers one query with a tag.
func greetPostgres(conn net.Conn) {
	message := func(kind byte, body string) string {
		return string(encoding.BigEndian.AppendUint32([]byte{kind}, uint32(4+len(body)))) + body
	}
	for _, answer := range []string{message('R', "\x00\x00\x00\x00"), message('C', "hello from PostgreSQL\x00")} {
		conn.Read(make([]byte, 4096))
		io.WriteString(conn, answer+message('Z', "I"))
	}
	io.Copy(io.Discard, conn)
}
