// Package programs builds small images of real servers from Debian's packages, and caches them in
// ccloudvm's image store. They follow the conventions of the official container images: the same
// data directories, VOLUME and STOPSIGNAL, and a start script that drops root.
package programs

import (
	"context"
	"embed"
	"errors"
	"path/filepath"
	"strings"
	"testing/fstest"

	"github.com/ciaocloud/ciao/ccloudvm/image"
	"github.com/ciaocloud/ciao/internal/arch"
)

// Suite is the name of the suite that uses the images.
const Suite = "programs"

// Start is the command that runs the server in every image. It works as root and as the program's
// user. The images also hold BusyBox and the program's client.
const Start = "/usr/local/bin/start"

// Program describes one image.
type Program struct {
	Name string
	User string // owns Data; it is in the image's /etc/passwd
	Port int
	Data string // the directory of its data
}

// The programs.
var (
	// PostgreSQL declares its data directory as a VOLUME, and STOPSIGNAL SIGINT. It creates a
	// database in $PGDATA at the first start, and trusts the user postgres from every address.
	PostgreSQL = Program{Name: "postgresql", User: "postgres", Port: 5432, Data: "/var/lib/postgresql/data"}

	// Nginx serves its data directory, and declares STOPSIGNAL SIGQUIT.
	Nginx = Program{Name: "nginx", User: "www-data", Port: 80, Data: "/usr/share/nginx/html"}

	// Redis declares its data directory as a VOLUME, and syncs every write to it.
	Redis = Program{Name: "redis", User: "redis", Port: 6379, Data: "/data"}

	// Java is an HTTP server: POST /NAME stores a file in its data directory, GET /NAME returns it.
	// The runtime has Debian's layout, with links into /etc/java-17-openjdk.
	Java = Program{Name: "java", User: "app", Port: 8080, Data: "/srv/files"}
)

// Files are the paths of a program's image in both formats.
type Files struct {
	Tar     string // the file system, for processes
	Archive string // as `docker save` writes it, for containers; its tag is ciao-NAME:local
}

// ErrNotBuilt means that the cache does not have the images.
var ErrNotBuilt = errors.New("the images of PostgreSQL, nginx, Redis and Java are not built: run `bat --build-images` as the same user")

// Find returns the program's image from the cache, or [ErrNotBuilt].
func (p Program) Find() (Files, error) {
	cache, err := image.DefaultDir()
	if err != nil {
		return Files{}, errors.Join(ErrNotBuilt, err)
	}
	dir, found := (&image.Store{Dir: cache}).Extracted(extraction())
	if !found {
		return Files{}, ErrNotBuilt
	}
	return Files{
		Tar:     filepath.Join(dir, p.Name+".tar"),
		Archive: filepath.Join(dir, p.Name+".docker.tar"),
	}, nil
}

// Build builds all images unless the cache has them, and returns their directory. A build needs
// access to a Debian mirror.
func Build(ctx context.Context, report image.Report) (dir string, err error) {
	store, err := image.Open("")
	if err != nil {
		return "", err
	}
	return store.Extract(ctx, extraction(), report)
}

//go:embed build
var scripts embed.FS

// extraction translates the scripts, which are written for amd64, to this machine's architecture.
func extraction() image.Extraction {
	from, to := arch.Of(arch.AMD64), arch.Host()
	translate := strings.NewReplacer(from.Name, to.Name, from.Loader, to.Loader)
	files := fstest.MapFS{}
	entries, _ := scripts.ReadDir("build") // reading embedded files cannot fail
	for _, entry := range entries {
		text, _ := scripts.ReadFile("build/" + entry.Name())
		files[entry.Name()] = &fstest.MapFile{Data: []byte(translate.Replace(string(text)))}
	}
	return image.Extraction{
		Name:     "programs",
		Suite:    "bookworm",
		Packages: []string{"postgresql-15", "nginx", "redis-server", "openjdk-17-jdk-headless", "util-linux"},
		Files:    files,
	}
}
