package acme

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"strings"
	"syscall"
	"time"

	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/internal/child"
	"github.com/ciaocloud/ciao/internal/clip"
)

const (
	hookDeadline  = 2 * time.Minute
	maxHookOutput = 500
)

// runHook runs the operator's program with the arguments that lego's exec provider passes.
func (m *manager) runHook(ctx context.Context, action string, record state.ACMERecord) error {
	if m.DNSHook == "" {
		return fmt.Errorf("%w: the leader's cluster file has no ingress.dns_hook", errHook)
	}
	ctx, cancel := context.WithTimeout(ctx, m.scaled(hookDeadline))
	defer cancel()
	output := clip.Tail{Limit: maxHookOutput}
	command := exec.CommandContext(ctx, m.DNSHook, action, record.Name, record.Value)
	command.Dir, command.Env, command.Stdout, command.Stderr = "/", m.hookEnvironment(), &output, &output
	defer child.Tie(command)()
	command.SysProcAttr.Setpgid = true
	command.Cancel = func() error { return syscall.Kill(-command.Process.Pid, syscall.SIGKILL) }
	command.WaitDelay = time.Second // a background process may keep the output open
	err := command.Run()
	switch {
	case err == nil || errors.Is(err, exec.ErrWaitDelay):
		return nil
	case ctx.Err() != nil:
		err = errors.New("it did not finish in time")
	}
	if text := output.String(); text != "" {
		err = fmt.Errorf("%w: %s", err, m.withoutProxyPassword(text))
	}
	return fmt.Errorf("%w: %s %s: %w", errHook, m.DNSHook, action, err)
}

// hookEnvironment passes on only what a program needs to find its files and to reach an API.
func (m *manager) hookEnvironment() []string {
	environment := []string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"}
	if home := os.Getenv("HOME"); home != "" {
		environment = append(environment, "HOME="+home)
	} else if account, err := user.Current(); err == nil { // systemd sets none for root's services
		environment = append(environment, "HOME="+account.HomeDir)
	}
	for name, value := range map[string]string{"HTTPS_PROXY": m.Proxy.HTTPSProxy, "HTTP_PROXY": m.Proxy.HTTPProxy, "NO_PROXY": m.Proxy.NoProxy} {
		if value != "" {
			environment = append(environment, name+"="+value, strings.ToLower(name)+"="+value)
		}
	}
	return environment
}

// withoutProxyPassword removes the proxy's password from a hook's output. Programs often print the
// proxy's URL when they cannot connect.
func (m *manager) withoutProxyPassword(output string) string {
	for _, proxy := range []string{m.Proxy.HTTPSProxy, m.Proxy.HTTPProxy} {
		login := proxy[:strings.LastIndex(proxy, "@")+1]
		if _, password, found := strings.Cut(login[strings.LastIndex(login, "/")+1:], ":"); found {
			output = strings.ReplaceAll(output, password, "***@")
		}
	}
	return output
}
