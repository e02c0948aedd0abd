package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// engineVariable selects one of the engines in bin/newest and its image store, as in 28/containerd.
const engineVariable = "CIAO_TEST_ENGINE"

// Image stores of an engine.
const (
	graphStore      = "graph"
	containerdStore = "containerd"
)

// engineChoice is an engine's major version and image store. The zero value is the installed engine
// with its defaults.
type engineChoice struct{ version, store string }

func (c engineChoice) String() string { return c.version + "/" + c.store }

func parseEngine(text string) (engineChoice, error) {
	version, store, _ := strings.Cut(text, "/")
	if text != "" && (version == "" || store != graphStore && store != containerdStore) {
		return engineChoice{}, fmt.Errorf("%s=%s: write VERSION/%s or VERSION/%s", engineVariable, text, graphStore, containerdStore)
	}
	return engineChoice{version, store}, nil
}

// chooseEngine reads engineVariable, and puts the programs of that engine first on the PATH.
func chooseEngine() (engineChoice, error) {
	choice, err := parseEngine(os.Getenv(engineVariable))
	if err != nil || choice.version == "" {
		return choice, err
	}
	self, err := os.Executable()
	if err != nil {
		return choice, err
	}
	programs := filepath.Join(filepath.Dir(self), "newest", "docker-"+choice.version, "bin")
	if _, err := os.Stat(programs); err != nil {
		return choice, fmt.Errorf("%w: run `singlevm/e2e/systemtest/newest bin/newest`", err)
	}
	return choice, os.Setenv("PATH", programs+":"+os.Getenv("PATH"))
}

// configuration returns the engine's daemon.json.
func (c engineChoice) configuration() []byte {
	if c.store == "" {
		return []byte("{}")
	}
	return fmt.Appendf(nil, `{"features": {"containerd-snapshotter": %t}}`, c.store == containerdStore)
}

// check compares the choice with the engine's answer to GET /info.
func (c engineChoice) check(answer []byte) error {
	if c.version == "" {
		return nil
	}
	var info struct {
		ServerVersion string
		DriverStatus  [][2]string
	}
	if err := json.Unmarshal(answer, &info); err != nil {
		return fmt.Errorf("read the engine's settings: %w", err)
	}
	running := engineChoice{store: graphStore}
	running.version, _, _ = strings.Cut(info.ServerVersion, ".")
	if slices.Contains(info.DriverStatus, [2]string{"driver-type", "io.containerd.snapshotter.v1"}) {
		running.store = containerdStore
	}
	if running != c {
		return fmt.Errorf("%s asks for the engine %s, but %s is running", engineVariable, c, running)
	}
	return nil
}
