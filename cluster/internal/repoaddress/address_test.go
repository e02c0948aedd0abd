package repoaddress

//test:tier push

import (
	"errors"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
)

func TestParse(t *testing.T) {
	for text, want := range map[string]struct {
		canonical string // empty if it is invalid
		reserved  bool
	}{
		"s3:https://S3.Example.com:443/shop/":           {canonical: "s3:https://s3.example.com/shop"},
		"s3:https://s3.example.com:9000/shop/a/b.c":     {canonical: "s3:https://s3.example.com:9000/shop/a/b.c"},
		"s3:https://[2001:db8::1]/shop":                 {canonical: "s3:https://[2001:db8::1]/shop"},
		"s3:https://[::ffff:192.0.2.1]:80/shop":         {canonical: "s3:https://192.0.2.1:80/shop"},
		"s3:http://nas:80/shop":                         {canonical: "s3:http://nas/shop", reserved: true},
		"s3:https://localhost:9000/shop":                {canonical: "s3:https://localhost:9000/shop", reserved: true},
		"s3:https://[::ffff:127.0.0.1]/shop":            {canonical: "s3:https://127.0.0.1/shop", reserved: true},
		"/mnt//my backup/":                              {canonical: "/mnt/my backup", reserved: true},
		"s3:https://[::1]/shop":                         {reserved: true},
		"/mnt/..":                                       {reserved: true},
		"":                                              {},
		"backup":                                        {},
		"--repo=x":                                      {},
		"/mnt/a\nb":                                     {},
		"local:/mnt":                                    {},
		"sftp:host:/srv":                                {},
		"rclone:remote:path":                            {},
		"rest:https://example.com/":                     {},
		"s3:s3.example.com/shop":                        {},
		"s3:https://s3.example.com":                     {},
		"s3:https:///shop":                              {},
		"s3:https://s3.example.com:0/shop":              {},
		"s3:https://s3.example.com:65536/shop":          {},
		"s3:https://s3.example.com/shop/../other":       {},
		"s3:https://s3.example.com/shop//a":             {},
		"s3:https://s3.example.com/shop/%2e%2e":         {},
		"s3:https://s3.example.com/shop?hunter2":        {},
		"s3:https://[fe80::1%25eth0]/shop":              {},
		"s3:https://key:hunter2@s3.example.com/shop":    {},
		"s3:https://h/abc/" + strings.Repeat("a", 1024): {},
	} {
		for _, trusted := range []bool{true, false} {
			var class error
			switch {
			case want.reserved && !trusted:
				class = cluster.ErrPermission
			case want.canonical == "":
				class = cluster.ErrInvalid
			}
			got, err := Parse(text, trusted)
			if !errors.Is(err, class) || err != nil && strings.Contains(err.Error(), "hunter2") {
				t.Errorf("%q, trusted %t: %v, want %v", text, trusted, err, class)
			}
			if err != nil {
				continue
			}
			if again, err := Parse(got.String(), trusted); got.String() != want.canonical || again != got || err != nil {
				t.Errorf("%q is %q, which parses as %+v, %v", text, got, again, err)
			}
		}
	}
}
