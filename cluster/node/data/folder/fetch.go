package folder

import (
	"context"
	"io"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster/internal/foldersync"
)

// fetch returns the requested files and directories that have changed recently.
func (v *volume) fetch(ctx context.Context, request foldersync.Request) (all []foldersync.Fetched) {
	since := time.Now().Add(-request.Within).UnixNano()
	bytes, names := min(request.Room, foldersync.MaxFetched), foldersync.MaxFetchedFiles
	for _, name := range request.Fetch[:min(len(request.Fetch), foldersync.MaxFetchedFiles)] {
		found := v.stat(name)
		f := foldersync.Fetched{Path: name, Kind: found.kind, Mode: found.mode}
		switch {
		case found.stamp.Changed < since || ctx.Err() != nil:
			continue
		case found.kind == foldersync.Directory:
			f.Children, f.Whole = v.childNames(name, names)
		case found.kind != foldersync.Regular:
			continue
		case found.size <= bytes:
			f.Content, f.Whole = v.read(name, found)
		}
		all, bytes, names = append(all, f), bytes-int64(len(f.Content)), names-len(f.Children)
	}
	return all
}

func (v *volume) childNames(directory string, most int) (names []string, whole bool) {
	for child := range v.children(directory) {
		switch {
		case len(names) == most:
			return nil, false
		case child.IsDir():
			names = append(names, child.Name()+"/")
		case child.Name() != temporary:
			names = append(names, child.Name())
		}
	}
	return names, true
}

// read returns the content of a regular file, unless it changes meanwhile.
func (v *volume) read(name string, found status) (content []byte, whole bool) {
	file, err := v.openExisting(name, unix.S_IFREG, os.O_RDONLY)
	if err != nil {
		return nil, false
	}
	defer file.Close()
	content = make([]byte, found.size)
	if _, err := io.ReadFull(file, content); err != nil || v.stat(name) != found {
		return nil, false
	}
	return content, true
}
