package cli

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"runtime"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/web"
	"github.com/ciaocloud/ciao/cluster/web/login"
	"github.com/ciaocloud/ciao/internal/redact"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// localWebPort is tried first, so that bookmarks and ssh -L keep working.
const localWebPort = 8894

// envWebLinkHost names a loopback address of the browser's machine whose ports are forwarded to
// this machine's localhost, as for a guest of ccloudvm.
const envWebLinkHost = "CIAO_WEB_LINK_HOST"

// webCommand is `ciao web`.
type webCommand struct {
	version   string
	port      int
	anyPort   bool
	noBrowser bool
}

func (s *session) web(version string) *cli.Command {
	command := webCommand{version: version}
	return &cli.Command{
		Name:  "web",
		Usage: "Open the web UI in your browser",
		UsageText: `  ciao web
  ciao web --tenant blue
  ciao web --no-browser --port 9000`,
		Description: `Serves the web UI on localhost until Ctrl-C, and calls the API with your certificate or API key.
Each link works in one browser; press Enter for another. On a remote machine, forward the port with
ssh -L. For users who log in with a password, see ` + "`ciao run web`.",
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "no-browser", Destination: &command.noBrowser, Usage: "print the link, and do not open it"},
			&cli.IntFlag{Name: "port", Destination: &command.port, DefaultText: fmt.Sprint(localWebPort, ", or a free one"), Usage: "listen on this `PORT` of localhost; 0 is any"},
		},
		Action: func(run *cli.Context) error {
			if command.port < 0 || command.port > 65535 {
				return terminal.Usage("--port must be from 0 to 65535")
			}
			if command.anyPort = !run.IsSet("port"); command.anyPort {
				command.port = localWebPort
			}
			c, caller, err := s.webClient(run.Context)
			if err != nil {
				return err
			}
			defer c.Close()
			return command.serve(run.Context, c, caller, terminal.StreamsOf(run))
		},
	}
}

// webClient connects as an operator if it can, so that all pages are there. With --tenant it tries
// the tenant's credential first. A tenant in the environment is only where the UI opens.
func (s *session) webClient(ctx context.Context) (*client.Client, api.Caller, error) {
	c, caller, err := s.checkedClient(ctx, s.config.Tenant == "")
	if err != nil && s.config.Tenant != "" && !errors.Is(err, cluster.ErrTimeout) {
		if c, caller, other := s.checkedClient(ctx, operator); other == nil || errors.Is(other, cluster.ErrNotFound) {
			return c, caller, other
		}
	}
	return c, caller, err
}

func (s *session) checkedClient(ctx context.Context, operator bool) (c *client.Client, caller api.Caller, err error) {
	if c, err = s.client(operator); err != nil {
		return nil, caller, err
	}
	if caller, err = c.Caller(ctx); err == nil && c.ActsFor() != "" {
		_, err = c.ForTenant("").Tenant(ctx, c.ActsFor())
	}
	if err != nil {
		c.Close()
	}
	return c, caller, err
}

func (w *webCommand) serve(ctx context.Context, c *client.Client, caller api.Caller, streams terminal.Streams) error {
	logger := slog.New(slog.NewTextHandler(streams.Err, &slog.HandlerOptions{Level: slog.LevelWarn}))
	site, err := web.New(web.Config{Version: w.version, Logger: logger})
	if err != nil {
		return err
	}
	defer site.Close()
	listeners, err := login.ListenLocal(w.port)
	if err != nil && w.anyPort {
		listeners, err = login.ListenLocal(0)
	}
	if err != nil {
		return fmt.Errorf("%w: %w; choose another port with --port", cluster.ErrConflict, err)
	}
	gate, port := login.NewLocal(site, c), listeners[0].Addr().(*net.TCPAddr).Port
	forwardedFrom := os.Getenv(envWebLinkHost)
	address := net.JoinHostPort(cmp.Or(forwardedFrom, "localhost"), fmt.Sprint(port))
	newLink := func() string { return "http://" + address + gate.Link() }

	fmt.Fprintf(streams.Err, "Serving the web UI as %s until Ctrl-C. This link works once:\n", terminal.Printable(caller.Name))
	link := newLink()
	fmt.Fprintln(streams.Out, link)
	desktop := desktopOf(runtime.GOOS, os.Getenv, os.Geteuid())
	if !w.noBrowser && desktop.opener != nil {
		go desktop.open(link, streams.Err)
	} else if desktop.remote && forwardedFrom == "" {
		fmt.Fprintf(streams.Err, "If your browser is on another machine, first run there:\n  %s\n", forwardCommand(port, os.Getenv))
	}
	if inForeground(streams) {
		fmt.Fprintln(streams.Err, "Press Enter for another link.")
		go func() { // a read cannot be cancelled, so this ends with the process or the shell's line
			for lines := bufio.NewScanner(streams.In); lines.Scan(); {
				fmt.Fprintln(streams.Out, newLink())
			}
		}()
	}
	return login.Server{Handler: site.Handler(gate.Wrap), Logger: logger}.Serve(ctx, listeners...)
}

// desktop is where the command's user has a browser.
type desktop struct {
	opener []string // the command that opens a link; nil if the user must
	remote bool     // the browser may be on another machine
}

func desktopOf(system string, getenv func(string) string, uid int) desktop {
	ssh := getenv("SSH_CONNECTION") != ""
	display := getenv("DISPLAY") != "" || getenv("WAYLAND_DISPLAY") != "" || system == "darwin" || system == "windows"
	d := desktop{remote: ssh || !display}
	switch browser := strings.Fields(getenv("BROWSER")); {
	case uid == 0 && getenv("SUDO_USER")+getenv("DOAS_USER")+getenv("PKEXEC_UID") != "": // a browser must not run as root
	case len(browser) > 0: // editors set it in their remote terminals
		d.opener = browser
	case getenv("WSL_DISTRO_NAME") != "" && !ssh:
		d.opener, d.remote = []string{"rundll32.exe", "url.dll,FileProtocolHandler"}, false
	case d.remote:
	case system == "darwin":
		d.opener = []string{"open"}
	case system == "windows":
		d.opener = []string{"rundll32", "url.dll,FileProtocolHandler"}
	default:
		d.opener = []string{"xdg-open"}
	}
	return d
}

// open returns when the opener exits, which may be when the browser does.
func (d desktop) open(link string, errs io.Writer) {
	command := exec.Command(d.opener[0], append(d.opener[1:], link)...)
	command.Env = redact.Credentials(os.Environ())
	detach(command)
	if err := command.Run(); err != nil {
		fmt.Fprintf(errs, "Cannot start a browser (%s); open the link yourself.\n", terminal.Printable(err.Error()))
	}
}

// forwardCommand returns the ssh command that makes a port of this machine's localhost available.
func forwardCommand(port int, getenv func(string) string) string {
	words := []string{"ssh", "-N", "-L", fmt.Sprintf("%d:localhost:%[1]d", port)}
	host, _ := os.Hostname()                                                          // else the user fills it in
	if connection := strings.Fields(getenv("SSH_CONNECTION")); len(connection) == 4 { // client, port, server, port
		if host = connection[2]; connection[3] != "22" {
			words = append(words, "-p", terminal.Quote(connection[3]))
		}
	}
	host = cmp.Or(host, "HOST")
	if name := cmp.Or(getenv("SUDO_USER"), getenv("USER")); name != "" {
		host = name + "@" + host
	}
	return strings.Join(append(words, terminal.Quote(host)), " ")
}
