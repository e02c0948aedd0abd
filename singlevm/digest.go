package singlevm

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/ciaocloud/ciao/cluster/install/supervise"
)

// digest returns the digest of an image's file. It reads the file only when that has changed,
// because reading takes longer than all else in a repeated setup.
func (l Layout) digest(name, disk string) (string, error) {
	identity, err := supervise.IdentityOf(disk)
	if err != nil {
		return "", err
	}
	noted, _ := os.ReadFile(l.digestFile(name)) // there may be none yet
	if digest, same := strings.CutPrefix(string(noted), identity+" "); same {
		return digest, nil
	}
	digest, err := fileDigest(disk)
	if err != nil {
		return "", err
	}
	return digest, replaceFile(l.digestFile(name), []byte(identity+" "+digest), 0o600)
}

func fileDigest(name string) (string, error) {
	file, err := os.Open(name)
	if err != nil {
		return "", err
	}
	defer file.Close()
	sum := sha256.New()
	if _, err := io.Copy(sum, file); err != nil {
		return "", fmt.Errorf("read %s: %w", name, err)
	}
	return "sha256:" + hex.EncodeToString(sum.Sum(nil)), nil
}
