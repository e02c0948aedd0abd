package secret

import "github.com/ciaocloud/ciao/cluster"

// ingressPrefix keeps the keys of the ingress apart from all other sealed values.
const ingressPrefix = "ingress/"

// SealKey encrypts the private key of a host certificate or an ACME account. binding names it.
func (v *Vault) SealKey(binding string, key []byte) []byte {
	return v.sealer.encrypt(key, []byte(ingressPrefix+binding))
}

// OpenKey decrypts such a key. It fails for another binding, and under another CA's key.
func (v *Vault) OpenKey(binding string, sealed []byte) (key []byte, ok bool) {
	return v.sealer.decrypt(sealed, []byte(ingressPrefix+binding))
}

// OpenSecret decrypts a secret that a route names as its certificate.
func (v *Vault) OpenSecret(s cluster.Secret) (value []byte, ok bool) {
	value, err := v.sealer.open(s)
	return value, err == nil
}
