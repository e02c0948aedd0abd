package main

import (
	"context"
	"fmt"
	"os"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/ccloudvm/image"
)

// findCaller returns the owner of $HOME, which the Makefile passes through sudo, or nil for root.
func findCaller() (*syscall.Credential, error) {
	home, err := os.UserHomeDir()
	if err != nil {
		return nil, err
	}
	var about syscall.Stat_t
	if err := syscall.Stat(home, &about); err != nil {
		return nil, fmt.Errorf("whose home is %s: %w", home, err)
	}
	if about.Uid == 0 {
		return nil, nil
	}
	return &syscall.Credential{Uid: about.Uid, Gid: about.Gid}, nil
}

// rightsOf runs a program as the caller, but lets it become root again with setpriv(1). That way
// go(1) writes its cache as the caller, and runs the tests as root.
func rightsOf(caller *syscall.Credential) *syscall.SysProcAttr {
	if caller == nil {
		return &syscall.SysProcAttr{}
	}
	return &syscall.SysProcAttr{Credential: caller, AmbientCaps: []uintptr{unix.CAP_SETUID, unix.CAP_SETGID}}
}

// makeImage builds the image tiny, unless root's cache has it. An empty architecture is the host's.
func makeImage(architecture string) error {
	store, err := image.Open("")
	if err != nil {
		return err
	}
	var once sync.Once
	_, err = store.TinyFor(context.Background(), architecture, func(image.Progress) {
		once.Do(func() {
			fmt.Fprintln(os.Stderr, "testmachine: making the image for virtual machines, which takes minutes the first time")
		})
	})
	return err
}
