package container

import (
	"archive/tar"
	"bufio"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"time"

	"github.com/docker/docker/api/types/container"

	"github.com/ciaocloud/ciao/cluster/node/driver"
)

// flatten saves a container's root file system as a kept image with a single layer and exactly the
// given configuration. A commit can neither drop layers nor drop a VOLUME, and an import takes its
// configuration only as Dockerfile lines. So flatten loads an archive in the format of docker save.
func (d *Driver) flatten(ctx context.Context, instance driver.Instance, found container.InspectResponse, config *container.Config) error {
	return d.complete(ctx, instance.ID, d.copies, loadCall, func(ctx context.Context) error {
		// The archive names the layer's size and digest before its content.
		spool, err := os.CreateTemp(instance.Directory, "layer-")
		if err != nil {
			return err
		}
		defer spool.Close()
		if err := os.Remove(spool.Name()); err != nil {
			return err
		}
		layer, err := d.export(ctx, found.ID, spool)
		if err != nil {
			return fmt.Errorf("export the container: %w", err)
		}
		archive, writing := io.Pipe()
		defer archive.Close()
		go func() { writing.CloseWithError(writeImage(writing, d.keptImage(instance.ID), config, layer)) }()
		answer, err := d.engine().ImageLoad(ctx, archive)
		if err != nil {
			return err
		}
		defer answer.Body.Close()
		return loadResult(answer.Body)
	})
}

// layer is an uncompressed tar archive of a file system.
type layer struct {
	content *io.SectionReader
	digest  string
}

// export writes a container's root file system, without its mounts, to a file. It parses the
// archive, because the engine reports a late failure only by appending a message to the stream.
func (d *Driver) export(ctx context.Context, containerID string, to *os.File) (layer, error) {
	stream, err := d.engine().ContainerExport(ctx, containerID)
	if err != nil {
		return layer{}, err
	}
	defer stream.Close()
	sum := sha256.New()
	copied := bufio.NewReaderSize(io.TeeReader(stream, io.MultiWriter(to, sum)), 1<<20)
	for archive := tar.NewReader(copied); err == nil || errors.Is(err, tar.ErrInsecurePath); {
		_, err = archive.Next()
	}
	if err != io.EOF {
		return layer{}, err
	}
	if _, err := io.Copy(io.Discard, copied); err != nil {
		return layer{}, err
	}
	size, err := to.Seek(0, io.SeekCurrent)
	return layer{io.NewSectionReader(to, 0, size), fmt.Sprintf("sha256:%x", sum.Sum(nil))}, err
}

// writeImage writes an image with one layer in the format of docker save.
func writeImage(to io.Writer, reference string, config *container.Config, only layer) error {
	description, err := json.Marshal(map[string]any{
		"created":      time.Now().UTC(),
		"architecture": runtime.GOARCH,
		"os":           runtime.GOOS,
		"config":       config,
		"rootfs":       map[string]any{"type": "layers", "diff_ids": []string{only.digest}},
	})
	if err != nil {
		return err
	}
	manifest, err := json.Marshal([]map[string]any{{
		"Config":   "config.json",
		"RepoTags": []string{reference},
		"Layers":   []string{"layer.tar"},
	}})
	if err != nil {
		return err
	}
	archive := tar.NewWriter(to)
	add := func(name string, size int64, content io.Reader) {
		if err == nil {
			err = archive.WriteHeader(&tar.Header{Name: name, Mode: 0o644, Size: size})
		}
		if err == nil {
			_, err = io.Copy(archive, content)
		}
	}
	add("layer.tar", only.content.Size(), only.content)
	add("config.json", int64(len(description)), bytes.NewReader(description))
	add("manifest.json", int64(len(manifest)), bytes.NewReader(manifest))
	if err != nil {
		return err
	}
	return archive.Close()
}

// loadResult reads the engine's answer to a load. The container is removed next, so anything but an
// explicit success is an error: containerd's store reports a failure to unpack as plain output.
func loadResult(answer io.Reader) error {
	var output bytes.Buffer
	for decoder := json.NewDecoder(answer); ; {
		var line struct {
			Stream string
			streamError
		}
		switch err := decoder.Decode(&line); {
		case err == io.EOF && bytes.Contains(output.Bytes(), []byte("Loaded image")) && !bytes.Contains(output.Bytes(), []byte("Error")):
			return nil
		case err == io.EOF:
			return fmt.Errorf("the engine did not load the image: %s", bytes.TrimSpace(output.Bytes()))
		case err != nil:
			return err
		case line.err() != nil:
			return line.err()
		}
		output.WriteString(line.Stream)
	}
}
