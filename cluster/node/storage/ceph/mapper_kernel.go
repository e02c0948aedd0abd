package ceph

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// kernelMapper maps images with the kernel's RBD driver.
type kernelMapper struct{}

const (
	kernelDevices = "/dev/rbd" // followed by a number
	kernelBus     = "/sys/bus/rbd"
	// kernelFile, in a mapping, has the name of the image and then that of its device.
	kernelFile = "rbd"
)

var loadModule = sync.OnceFunc(func() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	_ = system(ctx, "modprobe", "rbd") // the kernel may have it built in, or not at all
})

func (kernelMapper) available() bool {
	loadModule()
	return unix.Access(filepath.Join(kernelBus, "add"), unix.W_OK) == nil
}

func attribute(device, name string) string {
	return filepath.Join(kernelBus, "devices", strings.TrimPrefix(device, kernelDevices), name)
}

func (kernelMapper) attach(ctx context.Context, d *Driver, m mapping, image string, readOnly bool) (*os.File, error) {
	options := "noshare,noudev,mount_timeout=" + d.seconds(connectLimit)
	if readOnly {
		options += ",ro"
	}
	// Without ms_mode the kernel speaks only Ceph's first protocol. Linux 5.10 lacks the option.
	said, err := d.rbd(ctx, "device", "map", "--options", options+",ms_mode=prefer-crc", d.spec(image))
	if err != nil {
		said, err = d.rbd(ctx, "device", "map", "--options", options, d.spec(image))
	}
	if err != nil {
		return nil, err
	}
	device := strings.TrimSpace(string(said))
	if err := os.WriteFile(m.path(kernelFile), []byte(image+" "+device), 0o600); err != nil {
		return nil, errors.Join(err, unmap(context.WithoutCancel(ctx), device))
	}
	return os.Open(device)
}

func (kernelMapper) refresh(context.Context, mapping, string, int64) error {
	return nil // `rbd resize` returns after the kernel has taken the new size
}

func (kernelMapper) detach(ctx context.Context, m mapping) error {
	recorded, _ := os.ReadFile(m.path(kernelFile)) // usually the other mapper's mappings have none
	image, device, found := strings.Cut(string(recorded), " ")
	if !found {
		return nil
	}
	// After an interrupted detach, the device may be gone, or belong to another image.
	if name, _ := os.ReadFile(attribute(device, "name")); strings.TrimSpace(string(name)) != image {
		return nil
	}
	if err := unmap(ctx, device); err != nil {
		return err
	}
	return os.Remove(m.path(kernelFile))
}

// unmap needs neither Ceph's configuration nor a key.
func unmap(ctx context.Context, device string) error {
	attempt := func(options string) error {
		return system(ctx, "rbd", "--conf", os.DevNull, "device", "unmap", "--options", options, device)
	}
	if whileBusy(func() bool { return attempt("noudev") != nil }) {
		return attempt("noudev,force")
	}
	return nil
}
