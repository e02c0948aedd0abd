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

// OwnDir keeps root from writing into another user's directory, for example after `sudo -E`. If
// root would do so in dir, it returns the path ~root/<standard> instead. Otherwise it returns dir.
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
