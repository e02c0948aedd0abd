package apiserver

import (
	"context"
	"fmt"
	"net/http"
	"strconv"

	"github.com/danielgtaylor/huma/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/data/backup"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/usecase"
	"github.com/ciaocloud/ciao/cluster/stream"
)

type listFiles struct {
	ForTenant
	Named
	Path  string `query:"path" maxLength:"4096" doc:"as in the instance; by default, the directory that contains all of its data"`
	After string `query:"after" maxLength:"1100" doc:"the value of next in the previous page"`
	Limit int    `query:"limit" default:"1000" minimum:"1" maximum:"10000" doc:"maximum number of items per page"`
}

// openFiles prepares to read a path in the caller's snapshot or backup.
type openFiles func(ctx context.Context, ref, path string) (backup.Files, error)

func (s *Server) registerCopyFiles(to audiences) {
	s.registerFilesOf(to, "snapshot", filesOf(s, state.Snapshots, s.config.Backups.SnapshotFiles))
	s.registerFilesOf(to, "backup", filesOf(s, state.Backups, s.config.Backups.BackupFiles))
}

func filesOf[T any](s *Server, copies *state.Owned[T], open func(T, string) (backup.Files, error)) openFiles {
	return func(ctx context.Context, ref, path string) (backup.Files, error) {
		callOf(ctx).noteFlag(strconv.Quote(path), path != "")
		row, err := usecase.FindRow(ctx, s.config.Controller, copies, scopeOf(ctx), ref)
		if err != nil {
			return backup.Files{}, err
		}
		return open(row, path)
	}
}

func (s *Server) registerFilesOf(to audiences, kind string, open openFiles) {
	list := operation("list-"+kind+"-files", http.MethodGet, "/"+kind+"s/{ref}/files", "List a directory in a "+kind, kind+"s")
	list.Errors = []int{http.StatusConflict, http.StatusServiceUnavailable, http.StatusGatewayTimeout}
	handle(s, to.tenants, list, func(ctx context.Context, in *listFiles) (cluster.FileList, error) {
		files, err := open(ctx, in.Ref, in.Path)
		if err != nil {
			return cluster.FileList{}, err
		}
		return files.List(ctx, in.After, in.Limit)
	})

	download := socket("copy-from-"+kind, "/"+kind+"s/{ref}/copy-out", "Copy a file or directory from a "+kind+", over a WebSocket", "The output is a tar archive. ")
	download.Tags = list.Tags
	register(s, to.tenants, download, func(ctx context.Context, in *copyOut) (*huma.StreamResponse, error) {
		if err := wantsSocket(in.Upgrade, "files are copied", "cp"); err != nil {
			return nil, err
		}
		files, err := open(ctx, in.Ref, in.Path)
		if err != nil {
			return nil, err
		}
		return s.accepted(ctx, func() {}, func(ctx context.Context, user stream.Conn) error {
			return stream.Serve(ctx, user, func(ctx context.Context, ends stream.Ends) (int, error) {
				warnings, err := files.Copy(ctx, in.FollowLink, ends.Output)
				for _, warning := range warnings {
					fmt.Fprintln(ends.Errors, "warning:", warning)
				}
				return 0, err
			})
		}), nil
	})
}
