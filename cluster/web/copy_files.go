package web

import (
	"archive/tar"
	"cmp"
	"io"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/client/localcopy"
	"github.com/ciaocloud/ciao/cluster/internal/filecopy"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/cluster/web/internal/live"
)

// filesPage is larger than other pages, because each page of a backup runs restic.
const filesPage = 500

func (s *Site) fileRoutes() {
	for _, kind := range []string{"snapshot", "backup"} {
		s.mux.Handle("GET /t/{tenant}/"+kind+"s/{ref}/files", s.readsCopy(kind, showFiles))
		s.mux.Handle("GET /t/{tenant}/"+kind+"s/{ref}/files/download", s.readsCopy(kind, downloadFiles))
	}
}

// readsCopy serves a request for the files of a snapshot or backup. Its pages never refresh
// themselves, even after an error, because each read loads a node and adds to the audit log.
func (s *Site) readsCopy(kind string, serve func(*request, dataCopy) error) http.Handler {
	return s.handler(func(r *request) error {
		if live.Requested(r.Request) { // a refresh from the error page for an unreachable controller
			live.Refuse(r.w, "reload", nil)
			return nil
		}
		from, err := copyKind(kind).find(r)
		if err == nil {
			err = serve(r, from)
		}
		if !transient(err) {
			return err
		}
		problem := r.problemOf(err)
		return r.show(problem.Status, page{template: "error.html", Title: "The files could not be read", Data: problem})
	})
}

// hasFiles reports whether the copy has files that can be listed.
func (c dataCopy) hasFiles() bool {
	return c.State == cluster.CopyReady && slices.ContainsFunc(c.Parts, func(p cluster.Part) bool { return p.Content == cluster.ContentFiles })
}

func (c dataCopy) stored() client.Stored { return client.Stored{Kind: c.Kind, Ref: c.ID} }

type fileRow struct {
	cluster.FileEntry
	Size           string
	Open, Download string // addresses; empty if that is not possible
}

func showFiles(r *request, from dataCopy) error {
	list, err := r.Client.ListFiles(r.Context(), from.stored(), r.Value("path"), r.Value("after"), filesPage)
	if err != nil {
		return err
	}
	address := func(suffix, name string) string {
		return r.Path(from.Kind+"s", from.Name, "files") + suffix + "?path=" + url.QueryEscape(name)
	}
	rows := mapped(list.Items, func(entry cluster.FileEntry) fileRow {
		row, name := fileRow{FileEntry: entry, Size: nouns.FileSize(entry)}, path.Join(list.Directory, entry.Name)
		if entry.Type == cluster.FileSpecial || strings.ContainsRune(name, utf8.RuneError) {
			return row
		}
		if entry.Type != cluster.FileRegular {
			row.Open = address("", name)
		}
		if entry.Type != cluster.FileLink {
			row.Download = address("/download", name)
		}
		return row
	})
	data := map[string]any{"Copy": from, "List": list, "Rows": rows, "Download": address("/download", list.Directory)}
	if list.Directory != "/" {
		data["Parent"] = address("", path.Dir(list.Directory))
	}
	return r.show(http.StatusOK, page{
		template: "files.html",
		Title:    "Files",
		Crumbs:   []link{{Title: capitalized(from.Kind) + "s", Path: r.Path(from.Kind + "s")}, {Title: from.Name, Path: r.Path(from.Kind+"s", from.Name)}},
		Command:  r.command("list", "files", from.Kind+"/"+from.Name+":"+cmp.Or(r.Value("path"), list.Directory)),
		Data:     data,
	})
}

// downloadFiles sends a file as it is, and a directory as a tar archive.
func downloadFiles(r *request, from dataCopy) error {
	source := path.Clean("/" + r.Value("path"))
	file := &attachment{w: r.w, name: path.Base(source), mediaType: "application/octet-stream"}
	if source == "/" {
		file.name = from.Name
	}
	fetch := func(w io.Writer) error {
		return r.Client.CopyFromStored(r.Context(), from.stored(), client.Copy{Path: source, FollowLink: true}, w)
	}
	err := localcopy.Read(fetch, func(string) {}, func(tree *filecopy.Reader) error {
		top := tree.Top()
		if top.Typeflag != tar.TypeReg {
			tree.Rename(file.name)
			file.name += ".tar"
			return tree.Rewrite(file, nil)
		}
		r.w.Header().Set("Content-Length", strconv.FormatInt(top.Size, 10))
		file.begin()
		_, err := io.Copy(file, tree)
		return err
	})
	if err != nil && file.begun {
		panic(http.ErrAbortHandler) // so that the browser reports a failed download
	}
	return err
}
