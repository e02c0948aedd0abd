package seed

import (
	"strings"
	"testing"
)

func TestSetupKeepsUserData(t *testing.T) {
	const hook = "[sh, /run/seed/vendor-data]"
	for userData, wantForTiny := range map[string]string{
		"":                              hook,
		"#cloud-config\n{mode: 0644}":   "{mode: 0644, bootcmd: [" + hook + "]}",
		"#cloud-config\nbootcmd: echo":  hook + "\n- echo\n",
		"#!/bin/sh\n":                   `"IyEvYmluL3NoCg=="]]`,
		"Content-Type: multipart/mixed": hook,
	} {
		setup := Setup{Environment: []string{"A=1"}}
		usual, err := Seed{UserData: []byte(userData)}.With(setup)
		if err != nil || string(usual.UserData) != userData || !strings.HasPrefix(string(usual.VendorData), "#cloud-boothook\n#!/bin/sh\n") {
			t.Errorf("%q became %q, with vendor data %.30q: %v", userData, usual.UserData, usual.VendorData, err)
		}
		setup.Tiny = true
		if tiny, err := (Seed{UserData: []byte(userData)}).With(setup); err != nil || !strings.Contains(string(tiny.UserData), wantForTiny) {
			t.Errorf("for tiny %q became %q: %v", userData, tiny.UserData, err)
		}
	}
}
