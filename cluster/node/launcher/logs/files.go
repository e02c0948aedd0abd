// Package logs adds times to the logs of a node's instances, and keeps the end of a log for a day
// after its container, process or VM has been removed.
package logs

import (
	"context"
	"errors"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/wait"
)

// Bounds of the kept logs.
const (
	maxLines       = 10_000
	maxLogBytes    = 1 << 20
	maxTenantBytes = 64 << 20
	maxNodeBytes   = 256 << 20
	blockBytes     = 16 << 10 // the least that a log counts, which bounds the number of files
)

// Keeper has the kept logs of a node. Each is a file named INSTANCE.TENANT, with a time on each
// line. Files are not synced, because a deletion must not wait for the disk.
type Keeper struct {
	directory        string
	perTenant, inAll int64

	mu    sync.Mutex
	files map[string]*file // by instance; a file that is written again gets a new pointer
}

type file struct {
	instance, tenant string
	size             int64
	written          time.Time
}

// Open finds the logs in a directory, which need not exist. It removes unfinished files.
func Open(directory string) *Keeper {
	k := &Keeper{directory: directory, perTenant: maxTenantBytes, inAll: maxNodeBytes, files: map[string]*file{}}
	entries, _ := os.ReadDir(directory) // the node must work without its old logs
	for _, entry := range entries {
		instance, tenant, _ := strings.Cut(entry.Name(), ".")
		if strings.HasSuffix(tenant, unfinished) {
			os.Remove(filepath.Join(directory, entry.Name()))
		} else if info, err := entry.Info(); err == nil && cluster.ValidID(instance) {
			k.files[instance] = &file{instance, tenant, max(info.Size(), blockBytes), info.ModTime()}
		}
	}
	return k
}

const unfinished = ".new"

func (k *Keeper) path(f *file) string {
	return filepath.Join(k.directory, f.instance+"."+url.PathEscape(f.tenant))
}

func (k *Keeper) fileOf(instance string) *file {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.files[instance]
}

// Run removes expired logs until ctx ends.
func (k *Keeper) Run(ctx context.Context) {
	for k.trim(); wait.Sleep(ctx, 10*time.Minute) == nil; {
		k.trim()
	}
}

// Drop removes an instance's kept log, if it has one.
func (k *Keeper) Drop(instance string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if f := k.files[instance]; f != nil {
		k.remove(f)
	}
}

// remove needs k.mu. If the disk fails, the next Open finds the file again.
func (k *Keeper) remove(f *file) {
	os.Remove(k.path(f))
	delete(k.files, f.instance)
}

func (k *Keeper) write(instance, tenant string, text []byte) error {
	f := &file{instance, tenant, max(int64(len(text)), blockBytes), time.Now()}
	path := k.path(f)
	err := errors.Join(os.MkdirAll(k.directory, 0o700), os.WriteFile(path+unfinished, text, 0o600))
	defer k.trim()
	k.mu.Lock()
	defer k.mu.Unlock()
	if err == nil {
		err = os.Rename(path+unfinished, path)
	}
	if err != nil {
		os.Remove(path + unfinished)
		return err
	}
	k.files[instance] = f
	return nil
}

// trim removes expired logs. Beyond the bounds, the tenant with the most bytes loses its oldest.
func (k *Keeper) trim() {
	k.mu.Lock()
	defer k.mu.Unlock()
	for {
		var total int64
		var largest string
		used, oldest := map[string]int64{}, map[string]*file{}
		for _, f := range k.files {
			if time.Since(f.written) > cluster.KeptLogPeriod {
				k.remove(f)
				continue
			}
			if total, used[f.tenant] = total+f.size, used[f.tenant]+f.size; used[f.tenant] > used[largest] {
				largest = f.tenant
			}
			if other := oldest[f.tenant]; other == nil || f.written.Before(other.written) {
				oldest[f.tenant] = f
			}
		}
		if total <= k.inAll && used[largest] <= k.perTenant {
			return
		}
		k.remove(oldest[largest])
	}
}
