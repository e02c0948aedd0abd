package cli

import (
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/internal/require"
)

func TestParsePorts(t *testing.T) {
	for _, tt := range []struct{ text, want string }{
		{"3000", "127.1.1.1:3000 to 3000"},
		{"8080:80/tcp", "127.1.1.1:8080 to 80"},
		{":8080:80", "127.1.1.1:8080 to 80"},
		{"5353:53/UDP", "127.1.1.1:5353 to 53/udp"},
		{"localhost:3000", "127.0.0.1:3000 to 3000"},
		{"*:8080:80", "0.0.0.0:8080 to 80"},
		{"0.0.0.0:8080-80", "0.0.0.0:8080 to 80"},
		{"3000-8080", "127.1.1.1:3000 to 8080"},
		{"8000-8010", "127.1.1.1:8000 to 8010"}, // as in every release,
		{"8000-8010/udp", "127.1.1.1:8000-8010 to 8000-8010/udp"},
		{"127.0.0.1:9000-9001:80-81", "127.0.0.1:9000-9001 to 80-81"},
		{"", "write [[ADDRESS:]"},
		{"8080:", "write [[ADDRESS:]"},
		{"1:2:3", "write [[ADDRESS:]"},
		{"80/sctp", "write [[ADDRESS:]"},
		{"0:80", "a port must be from 1 to 65535, not 0"},
		{"65536", "a port must be from 1 to 65535, not 65536"},
		{"8000-8010:80", "it has 11 host ports and 1 guest ports"},
		{"81-80:81-80", "a range must go from the lower"},
		{"2000-3000:2000-3000", "a range can have 256 ports, not 1001"},
	} {
		ports, err := parsePorts(tt.text)
		got := describePorts(netip.MustParseAddr("127.1.1.1"), ports)
		if err == nil && got != tt.want || err != nil && !strings.HasPrefix(err.Error(), tt.want) {
			t.Errorf("%q: %q, %v, want %q", tt.text, got, err, tt.want)
		}
	}
}

func TestPairThatLooksLikeARangeGetsAWarning(t *testing.T) {
	var warnings strings.Builder
	_, err := portArguments("port", []string{"8000-8010", "8080-80", "8000:8010", "80-81:80-81"}, &warnings)
	want := "warning: 8000-8010 means host port 8000 to guest port 8010; for a range, write 8000-8010:8000-8010\n"
	if err != nil || warnings.String() != want {
		t.Errorf("got %q, %v, want %q", warnings.String(), err, want)
	}
}

// An instance of the first release forwards automatically only once it is told to.
func TestPortsOfAStoppedInstance(t *testing.T) {
	require.QEMU(t) // edit looks for it
	require.NoError(t, os.CopyFS(filepath.Join(home(t), ".local/share/ccloudvm"), os.DirFS("../instance/testdata/first")))
	for _, step := range []struct{ command, want string }{
		{"port add web 28000-28002:28000-28002 28001/udp 28001/udp", ""},
		{"port remove web 28001-28002:28001-28002", ""},
		{"port list web -f {{.host}}/{{.protocol}},{{.active}}", "28000/tcp,false\n28001/udp,false\n"},
		{"status web -f {{.auto_ports}}", "false\n"},
		{"edit web --auto-ports", ""},
		{"edit web --cpus 1", ""},
		{"status web -f {{.auto_ports}}", "true\n"},
		{"edit web --auto-ports=false", ""},
		{"status web -f {{.auto_ports}}", "false\n"},
	} {
		if code, out, complaint := call(strings.Fields(step.command)...); code != 0 || !strings.HasSuffix(out, step.want) {
			t.Fatalf("%s: exit code %d, %q, want %q: %s", step.command, code, out, step.want, complaint)
		}
	}
}

// forwarding takes ports through a real QEMU and sshd.
func (p *binary) forwarding(own netip.Addr) {
	p.serve("::1", 3000)
	p.answers("tcp", own, 3000)
	p.answers("udp", own, 3000)

	p.serve("0.0.0.0", 3001)
	p.must("port", "add", "3000", "3001/udp", "13000-13001:3000-3001")
	p.must("edit", "--auto-ports=false")
	for _, port := range []uint16{3000, 13000, 13001} {
		p.answers("tcp", own, port)
	}
	p.answers("udp", own, 3001)
	p.must("port", "remove", "3000", "3001/udp", "13000", "13001")
	if out := p.must("port", "list", "-f", "{{.host}} {{.active}}"); out != "8080 true\n10022 true\n" {
		p.t.Errorf("the forwards that remain: %q", out)
	}
}

// serve starts a TCP and UDP echo server in the guest. TCP answers after the client's half-close.
func (p *binary) serve(address string, port int) {
	script, err := os.ReadFile("testdata/echo.py")
	require.NoError(p.t, err)
	p.must("run", "--", "sudo", "python3", "-c", string(script), address, fmt.Sprint(port))
}

// answers waits until the echo server answers through a host port.
func (p *binary) answers(protocol string, address netip.Addr, port uint16) {
	p.t.Helper()
	at := netip.AddrPortFrom(address, port).String()
	echo := func() error {
		c, err := net.Dial(protocol, at)
		if err != nil {
			return err
		}
		defer c.Close()
		c.SetDeadline(time.Now().Add(10 * time.Second))
		io.WriteString(c, "ping")
		if c, ok := c.(*net.TCPConn); ok {
			c.CloseWrite()
		}
		_, err = io.ReadFull(c, make([]byte, len("ping")))
		return err
	}
	deadline := time.Now().Add(5 * time.Minute)
	for err := echo(); err != nil; err = echo() {
		if time.Now().After(deadline) {
			p.t.Fatalf("%s %s does not answer: %v\n%s", protocol, at, err, p.must("port", "list"))
		}
		time.Sleep(100 * time.Millisecond)
	}
}
