package state

import (
	"errors"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm"
)

func TestPlaceMounts(t *testing.T) {
	for mount, want := range map[ccloudvm.Mount]string{
		{Path: "/home/me"}:                    "/home/me/Home",
		{Path: "/home/me/src"}:                "/home/me/src",
		{Path: "/etc", GuestPath: "/mnt/etc"}: "/mnt/etc",
		{Path: "/src", GuestPath: "~/work"}:   "/home/me/work",
		{Path: "/src", GuestPath: "~"}:        "",
		{Path: "/etc"}:                        "",
		{Path: "/home"}:                       "",
		{Path: "/home/me/.ssh"}:               "",
		{Path: "/src", GuestPath: "/home/me"}: "",
	} {
		placed, err := PlaceMounts([]ccloudvm.Mount{mount}, "me")
		if want == "" && !errors.Is(err, ccloudvm.ErrInvalid) || want != "" && (err != nil || placed[0].InGuest() != want) {
			t.Errorf("%+v: %+v, %v; want it at %q", mount, placed, err, want)
		}
	}
}
