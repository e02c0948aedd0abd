package statefile

import (
	"io/fs"
	"os"
	"unsafe"

	"golang.org/x/sys/windows"
)

// openPrivate creates a file whose ACL admits only the current user. Windows ignores mode 0600, and
// would let the file inherit its directory's ACL. existing is os.O_EXCL or os.O_TRUNC.
func openPrivate(name string, existing int) (*os.File, error) {
	disposition := uint32(windows.CREATE_ALWAYS)
	if existing == os.O_EXCL {
		disposition = windows.CREATE_NEW
	}
	handle, err := createPrivate(name, disposition)
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: name, Err: err}
	}
	return os.NewFile(uintptr(handle), name), nil
}

func createPrivate(name string, disposition uint32) (windows.Handle, error) {
	path, err := windows.UTF16PtrFromString(name)
	if err != nil {
		return 0, err
	}
	user, err := windows.GetCurrentProcessToken().GetTokenUser()
	if err != nil {
		return 0, err
	}
	// SDDL: a DACL that inherits nothing (P) and allows (A) the user full access (FA).
	descriptor, err := windows.SecurityDescriptorFromString("D:P(A;;FA;;;" + user.User.Sid.String() + ")")
	if err != nil {
		return 0, err
	}
	security := windows.SecurityAttributes{SecurityDescriptor: descriptor}
	security.Length = uint32(unsafe.Sizeof(security))
	return windows.CreateFile(path, windows.GENERIC_READ|windows.GENERIC_WRITE, windows.FILE_SHARE_READ,
		&security, disposition, windows.FILE_ATTRIBUTE_NORMAL, 0)
}

// SyncDirectory does nothing: Windows cannot flush a directory that is open for reading.
func SyncDirectory(string) error { return nil }

func rename(from, to string) error { return os.Rename(from, to) }
