package config

import (
	"path/filepath"

	"github.com/ciaocloud/ciao/cluster"
)

// Ingress has the settings of the HTTPS ingress that the API must not change. Controllers read it.
type Ingress struct {
	// absolute path of a program that sets DNS-01 records, for wildcard certificates and private
	// networks; read by controllers
	DNSHook string `yaml:"dns_hook"`
}

func (i Ingress) validate(problems *cluster.Problems) {
	// The value is not quoted, because a command line may contain a password.
	problems.AddIf(i.DNSHook != "" && !filepath.IsAbs(i.DNSHook), "ingress.dns_hook", "must be the absolute path of a program, without arguments")
}
