package sudo

import (
	"os"
	"os/user"
	"path/filepath"
	"syscall"
)

// Owner returns the user ID of a file, or -1 if it cannot be read.
func Owner(path string) int {
	var stat syscall.Stat_t
	if syscall.Stat(path, &stat) != nil {
		return -1
	}
	return int(stat.Uid)
}

// OwnDir returns dir, unless this process is root's and dir is in another user's directory, as
// after `sudo -E`. In that case it returns standard, joined to root's home directory.
func OwnDir(dir, standard string) string {
	for up := dir; os.Geteuid() == 0 && up != filepath.Dir(up); up = filepath.Dir(up) {
		if Owner(up) > 0 {
			return filepath.Join(rootsHome(), standard)
		}
	}
	return dir
}

func rootsHome() string {
	if root, err := user.Lookup("root"); err == nil {
		return root.HomeDir
	}
	return "/root"
}
