package bench

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/internal/require"
)

// nomadConfig is one agent that is server and client. It keeps its state on disk, as ciao and Swarm
// do and `nomad agent -dev` does not. It contacts nobody: cloud metadata probes, the update check
// and Vault are off, and Consul, which the agent always polls, is a socket that does not exist.
const nomadConfig = `
data_dir             = "%[1]s/data"
bind_addr            = "127.0.0.1"
disable_update_check = true
advertise {
  http = "127.0.0.1"
  rpc  = "127.0.0.1"
  serf = "127.0.0.1"
}
server {
  enabled          = true
  bootstrap_expect = 1
}
client {
  gc_disk_usage_threshold = 99
  network_interface       = "lo"
  options = {
    "fingerprint.denylist" = "env_aws,env_gce,env_azure,env_digitalocean,consul,vault"
    "driver.allowlist"     = "docker"
  }
}
consul {
  address          = "unix://%[1]s/no-consul"
  auto_advertise   = false
  server_auto_join = false
  client_auto_join = false
}
vault {
  enabled = false
}
plugin "docker" {
  config {
    # Saves a process for each container. The engine still keeps the logs.
    disable_log_collection = true
    gc {
      image = false
    }
  }
}
`

// findNomad returns the program in PATH, else the one that singlevm/bench/run installs.
func findNomad(m *machine) (string, error) {
	if program, err := exec.LookPath("nomad"); err == nil {
		return program, nil
	}
	return exec.LookPath(m.program("nomad/bin/nomad"))
}

// nomadCluster speaks Nomad's HTTP API.
type nomadCluster struct{ *testing.B }

// object is a JSON object.
type object = map[string]any

// nomadDirectory is in the test machine's own /tmp.
const nomadDirectory = "/tmp/nomad"

// prepareNomad lets the server create its keyring before the clock starts. A client that registers
// before the keyring exists is refused, and waits 15 to 30 s before it tries again.
func prepareNomad(m *machine, e bare) {
	requireTestMachine(e.B)
	require.NoError(e, os.Mkdir(nomadDirectory, 0o755))
	require.NoError(e, os.WriteFile(nomadDirectory+"/agent.hcl", fmt.Appendf(nil, nomadConfig, nomadDirectory), 0o600))
	stop := nomadCluster{e.B}.startAgent(m)
	stop()
}

// startNomad starts an agent that ends with the test machine.
func startNomad(m *machine, e bare) orchestrator {
	c := nomadCluster{e.B}
	c.startAgent(m, "-client")
	return c
}

// startAgent returns when the server leads and has a keyring.
func (c nomadCluster) startAgent(m *machine, flags ...string) (stop func()) {
	program, err := findNomad(m)
	require.NoError(c, err)
	log, err := os.CreateTemp(nomadDirectory, "log")
	require.NoError(c, err)
	defer log.Close()
	agent := exec.Command(program, append([]string{"agent", "-config", nomadDirectory + "/agent.hcl"}, flags...)...)
	agent.Env = []string{"PATH=" + os.Getenv("PATH")} // none of the user's addresses or tokens
	agent.Stdout, agent.Stderr = log, log
	require.NoError(c, agent.Start())
	exited := make(chan error, 1)
	go func() { exited <- agent.Wait() }()
	c.Cleanup(func() {
		if text, _ := os.ReadFile(log.Name()); c.Failed() {
			fmt.Printf("Nomad's log:\n%s", text)
		}
	})
	poll(c.B, func() (bool, any) {
		if len(exited) > 0 {
			c.Fatalf("Nomad has exited: %v", <-exited)
		}
		var keys []object
		err := c.call(http.MethodGet, "operator/keyring/keys", nil, &keys)
		return err == nil && len(keys) > 0, err
	})
	return func() {
		require.NoError(c, agent.Process.Kill())
		<-exited
	}
}

// deploy sets no hard CPU limit, because Nomad cannot overcommit those. Without Consul it has no
// checks by command, so the check is by HTTP.
func (c nomadCluster) deploy(s service) {
	config := object{"image": recipe.Image, "args": s.command(), "pids_limit": recipe.Requirements.Pids}
	group := object{
		"Name":          s.name,
		"Count":         s.count,
		"RestartPolicy": object{"Delay": 0},
		"Update":        object{"MaxParallel": 0}, // no deployment to track
		"EphemeralDisk": object{"SizeMB": 10},
		"Tasks": []object{{
			"Name":      s.name,
			"Driver":    "docker",
			"Config":    config,
			"Env":       object{markVariable: s.mark()},
			"Resources": object{"CPU": 10, "MemoryMB": s.memoryMiB},
			"LogConfig": object{"Disabled": true, "MaxFiles": 1, "MaxFileSizeMB": 1},
		}},
	}
	if s.checked() {
		config["ports"] = []string{"http"}
		group["Networks"] = []object{{"DynamicPorts": []object{{"Label": "http", "To": webPort}}}}
		group["Update"] = object{"MaxParallel": 1, "HealthCheck": "checks", "MinHealthyTime": 0}
		group["Services"] = []object{{
			"Name":      s.name,
			"Provider":  "nomad",
			"PortLabel": "http",
			"Checks":    []object{{"Type": "http", "Path": "/", "Interval": checkInterval, "Timeout": time.Second}},
		}}
	}
	job := object{"ID": s.name, "Type": "service", "TaskGroups": []object{group}}
	require.NoError(c, c.call(http.MethodPost, "jobs", object{"Job": job}, new(object)))
}

func (c nomadCluster) settled(s service) (bool, any) {
	var latest object
	require.NoError(c, c.call(http.MethodGet, "job/"+s.name+"/deployment", nil, &latest))
	return latest["Status"] == "successful", latest
}

func (c nomadCluster) remove(s service) {
	require.NoError(c, c.call(http.MethodDelete, "job/"+s.name, nil, new(object)))
}

func (c nomadCluster) call(method, path string, question, answer any) error {
	body, err := json.Marshal(question)
	if err != nil {
		return err
	}
	request, err := http.NewRequestWithContext(c.Context(), method, "http://127.0.0.1:4646/v1/"+path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	response, err := (&http.Client{Timeout: commandLimit}).Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if body, err = io.ReadAll(response.Body); err != nil {
		return err
	}
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s %s: %s: %s", method, path, response.Status, body)
	}
	return json.Unmarshal(body, answer)
}
