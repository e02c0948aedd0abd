package instance

import (
	"os"
	"regexp"
	"slices"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/seed"
	"github.com/ciaocloud/ciao/ccloudvm/state"
)

func writeSeed(l state.Layout, r *state.Record, userData []byte) error {
	return writeSeedFiles(l, r, seed.Seed{UserData: userData})
}

// rewriteSeed is writeSeed for user data that the instance already had.
func rewriteSeed(l state.Layout, r *state.Record, userData []byte) error {
	return writeSeedFiles(l, r, seed.Seed{UserData: userData, Accepted: true})
}

var (
	hostsKey   = regexp.MustCompile(`(?m)^(  "manage_etc_hosts"|manage_etc_hosts):`)
	firstBrace = regexp.MustCompile(`(?m)^\{\n`)
)

// preserveHosts migrates the seed of an earlier release, with which cloud-init rewrote /etc/hosts
// at every boot.
func preserveHosts(l state.Layout, r *state.Record) error {
	userData, err := os.ReadFile(l.File(r.Name, state.UserDataFile))
	if err != nil || hostsKey.Match(userData) {
		return nil // the seed boots as it is
	}
	if brace := firstBrace.FindIndex(userData); brace != nil {
		return rewriteSeed(l, r, slices.Insert(userData, brace[1], []byte("  \"manage_etc_hosts\": false,\n")...))
	}
	return rewriteSeed(l, r, append(userData, "\nmanage_etc_hosts: false\n"...)) // a clone's is YAML
}

func writeSeedFiles(l state.Layout, r *state.Record, s seed.Seed) error {
	network, err := networkConfig(r)
	if err != nil {
		return err
	}
	s.InstanceID, s.Hostname, s.NetworkConfig = r.UUID, r.Name, network
	if err := seed.Write(l.File(r.Name, state.SeedFile), s); err != nil {
		return ccloudvm.HostError("cannot write the seed", err)
	}
	// Last, because preserveHosts reads it to see whether the seed is migrated.
	if err := state.WriteFile(l.File(r.Name, state.UserDataFile), s.UserData); err != nil {
		return ccloudvm.HostError("cannot write the cloud-config", err)
	}
	return nil
}
