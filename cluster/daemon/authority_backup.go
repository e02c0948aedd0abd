package daemon

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"sync"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store/backup"
	"github.com/ciaocloud/ciao/internal/statefile"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// AddAuthority adds this machine's authority, with its key, to the backup that write writes. Who
// loses that key has to join every machine to a new authority.
func (e Environment) AddAuthority(write func(io.Writer) error) func(io.Writer) error {
	return e.addAuthority(write, func() (backup.Authority, error) { return readAuthority(e.Config.PKI) })
}

func (e Environment) addAuthority(write func(io.Writer) error, read func() (backup.Authority, error)) func(io.Writer) error {
	return func(w io.Writer) error {
		reader, writer := io.Pipe()
		var writing sync.WaitGroup
		defer writing.Wait()
		defer reader.Close()
		writing.Go(func() { writer.CloseWithError(write(writer)) })
		return backup.Amend(w, reader, func(head *backup.Header) error {
			if head.Cluster != e.Config.Name {
				return fmt.Errorf("%w: the store is of cluster %s, but this machine's CA is of %s: name the right cluster file with --config", cluster.ErrConflict, head.Cluster, e.Config.Name)
			}
			authority, err := read()
			if errors.Is(err, fs.ErrNotExist) {
				err = fmt.Errorf("%w; --keys is for the machine that has the CA's key, which is the controller", err)
			}
			head.Authority = &authority
			return err
		})
	}
}

func readAuthority(pki config.PKI) (a backup.Authority, err error) {
	certificate, err := os.ReadFile(pki.CAFile())
	if err != nil {
		return a, err
	}
	key, err := os.ReadFile(pki.CAKeyFile())
	return backup.Authority{Certificate: string(certificate), Key: string(key)}, err
}

func savedAuthority(authority *certs.Authority) (backup.Authority, error) {
	keys, err := authority.Keys().PEM()
	return backup.Authority{Certificate: string(authority.Trusted().PEM()), Key: string(keys)}, err
}

// succeeds reports whether present has all keys of saved, as it has after any number of rotations.
func succeeds(present, saved backup.Authority) bool {
	own, unusable := certs.ParseAuthority([]byte(present.Certificate + present.Key))
	keys, err := certs.ParseKeyring([]byte(saved.Key))
	return unusable == nil && err == nil && len(own.Keys().With(keys)) == len(own.Keys())
}

// restoreAuthority puts the authority of a backup back, unless the machine's has replaced it.
// Another one is replaced only with force, and its files are kept beside.
func (e Environment) restoreAuthority(saved *backup.Authority, force bool) error {
	if saved == nil {
		return nil
	}
	pki := e.Config.PKI
	present, err := readAuthority(pki)
	switch {
	case err == nil && succeeds(present, *saved):
		return nil
	case err == nil && !force:
		return fmt.Errorf("%w: %s is not the backup's CA, and every certificate of this cluster would have to be reissued: --force replaces it", cluster.ErrConflict, pki.CAFile())
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return err
	}
	trusted, err := certs.ParseCertificates([]byte(saved.Certificate))
	if err != nil {
		return err
	}
	if err := os.MkdirAll(pki.Directory, 0o755); err != nil {
		return err
	}
	for _, name := range []string{pki.CAFile(), pki.CAKeyFile()} {
		if err := os.Rename(name, name+".replaced"); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return errors.Join(statefile.Write(pki.CAKeyFile(), []byte(saved.Key), true), certs.Trust(trusted).Save(pki.CAFile()))
}

// checkSealingKey refuses a backup without keys if it is from after a rotation that this machine's
// keys predate.
func (e Environment) checkSealingKey(file io.ReadSeeker) error {
	if _, err := file.Seek(0, io.SeekStart); err != nil {
		return err
	}
	saved, err := backup.NewReader(file)
	if err != nil || saved.Header.Authority != nil {
		return err
	}
	keys, _ := certs.LoadKeyring(e.Config.PKI.CAKeyFile()) // none on a new machine
	for row, err := range saved.Rows() {
		var claim state.Claim
		if err != nil || row.Path != state.Claims.Name()+"/"+state.SealingClaim || json.Unmarshal(row.Value, &claim) != nil {
			continue // the caller has checked the file
		}
		if _, has := keys.ByID(claim.Owner); !has {
			return fmt.Errorf("%w: the cluster replaced its CA before this backup, and this machine lacks the new key; first restore a backup "+
				"made with --keys since then, or pass --other-cluster and set all secrets and repositories' passwords again", cluster.ErrConflict)
		}
	}
	return nil
}
