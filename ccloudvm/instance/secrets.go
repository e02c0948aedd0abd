package instance

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"golang.org/x/net/http/httpguts"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/egress"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/ccloudvm/supervisor"
)

// CheckSecrets refuses secrets whose hosts the list does not allow, or that have no usable value.
func (m *Manager) CheckSecrets(list ccloudvm.Egress, secrets []egress.Secret) error {
	for _, s := range secrets {
		err := s.CheckHosts(list)
		if err == nil && len(s.Hosts) > 0 {
			err = m.checkValue(s)
		}
		if err != nil {
			return &ccloudvm.Error{Class: ccloudvm.ErrInvalid, Text: fmt.Sprintf("--secret %s: %v", s.Name, err)}
		}
	}
	return nil
}

func (m *Manager) checkValue(s egress.Secret) error {
	switch value := strings.TrimSpace(m.Caller.Getenv(s.Name)); {
	case value == "":
		return errors.New("that variable is empty or not set; export it")
	case !httpguts.ValidHeaderFieldValue(value):
		return errors.New("its value has a line break or a control character, so no HTTP header can hold it; correct the variable")
	}
	return nil
}

// checkValues refuses to start a supervisor that would lack the value of a stored secret.
func (m *Manager) checkValues(r *state.Record) error {
	for _, s := range r.ActiveSecrets() {
		if err := m.checkValue(s); err != nil {
			return &ccloudvm.Error{Class: ccloudvm.ErrInvalid,
				Text: fmt.Sprintf("%s needs the key %s: %v, or run `ccloudvm edit %[1]s --secret %[2]s=none`", r.Name, s.Name, err)}
		}
	}
	return nil
}

// renewSecrets gives a running instance its edited secrets: the supervisor gets the caller's
// values, and the guest gets the placeholders.
func (m *Manager) renewSecrets(ctx context.Context, r *state.Record) error {
	ctx, cancel := context.WithTimeout(ctx, supervisor.LaunchLimit)
	defer cancel()
	if _, err := m.Layout.Authority(r); err != nil {
		return err
	}
	if supervisor.SendSecrets(ctx, m.Layout, r, m.Caller.Getenv) != nil { // it is older, or dead
		m.killSupervisor(ctx, r.Name)
		if err := m.adopt(ctx, r.Name); err != nil {
			return err
		}
	}
	g, err := m.Enter(ctx, r.Name)
	if err != nil {
		return err
	}
	defer g.Close()
	m.followHost(ctx, g, r, true, m.Waiting)
	return nil
}
