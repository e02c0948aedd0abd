package supervisor

import (
	"context"
	"errors"
	"strings"

	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/guestos"
)

// offerConsole is the service that prepares a guest which got no credential at boot: its systemd
// is too old, or an earlier release started it.
func (s *supervisor) offerConsole(ctx context.Context, g *guestos.Guest) error {
	files, err := guest.ShellFiles()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, guestos.DefaultLimit)
	defer cancel()
	const install = `[ -e "$0" ] || [ ! -d /run/systemd/system ] || { sudo -n systemd-tmpfiles --create - && echo installed; }`
	var out guest.Output
	err = g.Run(ctx, guest.Command{Argv: []string{"sh", "-c", install, guest.ShellRules}, Stdin: strings.NewReader(files), Stdout: &out})
	if err == nil && out.String() != "" {
		err = s.protectKey(ctx, g)
	}
	if _, failed := errors.AsType[*guest.ExitError](err); failed {
		s.log.Info("cannot prepare the guest for a lockout", "err", err)
		return nil
	}
	return err
}

func (s *supervisor) protectKey(ctx context.Context, g *guestos.Guest) error {
	r, _ := s.live.get()
	access, err := s.layout.Access(r)
	if err != nil {
		return err
	}
	return guestos.ProtectKey(ctx, g, access)
}
