package secret

// userPrefix keeps the values of package user apart from all others, whose bindings begin with a
// tenant's id or another word.
const userPrefix = "user/"

// SealForUser encrypts a value that belongs to a user's second factor. binding says whose it is and
// what it is for.
func (v *Vault) SealForUser(binding string, value []byte) []byte {
	return v.sealer.encrypt(value, []byte(userPrefix+binding))
}

// OpenForUser decrypts such a value. It fails for another binding, and under another CA's key.
func (v *Vault) OpenForUser(binding string, sealed []byte) (value []byte, ok bool) {
	return v.sealer.decrypt(sealed, []byte(userPrefix+binding))
}

// OpenTicket is OpenForUser for a value that a client presents. It accepts only the present CA's
// key, because a former one may be stolen.
func (v *Vault) OpenTicket(binding string, sealed []byte) (value []byte, ok bool) {
	return v.sealer[:1].decrypt(sealed, []byte(userPrefix+binding))
}
