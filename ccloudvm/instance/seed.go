package instance

import (
	"github.com/ciaocloud/ciao/ccloudvm/seed"
)

func writeSeed(l Layout, r *Record, userData []byte) error {
	return writeSeedFiles(l, r, seed.Seed{UserData: userData})
}

// rewriteSeed is writeSeed for user data that the instance already had.
func rewriteSeed(l Layout, r *Record, userData []byte) error {
	return writeSeedFiles(l, r, seed.Seed{UserData: userData, Accepted: true})
}

func writeSeedFiles(l Layout, r *Record, s seed.Seed) error {
	if err := writeFile(l.file(r.Name, userDataFile), s.UserData); err != nil {
		return hostError("cannot write the cloud-config", err)
	}
	network, err := networkConfig(r)
	if err != nil {
		return err
	}
	s.InstanceID, s.Hostname, s.NetworkConfig = r.UUID, r.Name, network
	if err := seed.Write(l.file(r.Name, seedFile), s); err != nil {
		return hostError("cannot write the seed", err)
	}
	return nil
}
