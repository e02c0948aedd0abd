package supervisor

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm/egress"
	"github.com/ciaocloud/ciao/ccloudvm/state"
)

// keys are a VM's secrets with their values, which only the supervisor's memory holds (ADR
// 131).
type keys struct {
	secrets []egress.Secret
	proxy   *egress.Proxy   // a sandbox's, with these secrets
	current context.Context // ends when newer keys replace these
	replace context.CancelFunc
}

func (s *supervisor) setSecrets(r *state.Record, value func(name string) string) (err error) {
	k := &keys{proxy: s.newProxy()}
	k.current, k.replace = context.WithCancel(context.Background())
	for _, secret := range r.ActiveSecrets() {
		secret.Value = strings.TrimSpace(value(secret.Name))
		k.secrets = append(k.secrets, secret)
	}
	k.proxy.Remedy, k.proxy.Secrets = s.howToAllow, k.secrets
	if k.proxy.Authority, err = s.layout.Authority(r); err != nil {
		return err
	}
	if old := s.keys.Swap(k); old != nil {
		old.replace()
	}
	if lacks := slices.ContainsFunc(k.secrets, func(s egress.Secret) bool { return s.Value == "" }); lacks != s.notes().LacksSecrets {
		s.note(func(r *state.Run) { r.LacksSecrets = lacks })
	}
	if len(k.secrets) > 0 && !s.record.Spec.VM.Egress.Restricted() {
		return s.startGitRelay()
	}
	return nil
}

// inheritSecrets moves the values out of the environment, which QEMU would inherit.
func (s *supervisor) inheritSecrets() error {
	return s.setSecrets(s.record, func(name string) string {
		defer os.Unsetenv(name)
		return os.Getenv(name)
	})
}

// renewSecrets is the other end of [SendSecrets].
func (s *supervisor) renewSecrets(_ context.Context, conn net.Conn) error {
	var values map[string]string
	r, err := s.layout.Load(s.record.Name)
	if err := errors.Join(err, conn.SetDeadline(time.Now().Add(state.QuitLimit)), json.NewDecoder(conn).Decode(&values)); err != nil {
		return err
	}
	if err := s.setSecrets(r, func(name string) string { return values[name] }); err != nil {
		return err
	}
	return json.NewEncoder(conn).Encode(true)
}

// SendSecrets gives a running supervisor the values of its saved record's secrets.
func SendSecrets(ctx context.Context, l state.Layout, r *state.Record, values map[string]string) error {
	conn, err := new(net.Dialer).DialContext(ctx, "unix", l.Socket(r.Name, state.SecretsSocket))
	if err != nil {
		return err
	}
	defer conn.Close()
	return cmp.Or(conn.SetDeadline(time.Now().Add(state.QuitLimit)), json.NewEncoder(conn).Encode(values), json.NewDecoder(conn).Decode(new(bool)))
}
