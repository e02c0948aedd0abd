package bench

import (
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/ciaocloud/ciao/bat/programs"
	"github.com/ciaocloud/ciao/bat/programs/programstest"
	"github.com/ciaocloud/ciao/singlevm"
)

// BenchmarkCompose is the time of `ciao compose up` for four services in a chain of dependencies,
// beside `docker compose up --wait` on the same engine. Each round starts with empty volumes, and
// with the images pulled and built.
func BenchmarkCompose(b *testing.B) {
	peer := []string{"docker", "compose"}
	if _, err := exec.LookPath("docker-compose"); err == nil {
		peer = []string{"docker-compose"}
	}
	if exec.CommandContext(b.Context(), peer[0], append(peer[1:], "version")...).Run() != nil {
		b.Skip("Docker Compose is not installed")
	}
	m := newMachine(b)
	m.singlevm("setup")
	for _, program := range []programs.Program{programs.Nginx, programs.PostgreSQL} {
		m.run("docker", "load", "-i", programstest.Image(b, program).Archive)
	}
	m.run("docker", "build", "-t", "peer-app", "singlevm/e2e/testdata/compose/app") // Compose would need buildx

	users := filepath.Join(singlevm.DefaultDirectory, "users")
	ciao := []string{"sh", "-c", `. "$0" && exec "$@"`, filepath.Join(users, "blue.env"), m.program("ciao"), "compose"}
	seconds := func(program []string, args ...string) float64 {
		args = append([]string{"-f", "singlevm/e2e/testdata/compose/compose.yaml", "-p", "peer"}, args...)
		return m.run(program[0], append(program[1:len(program):len(program)], args...)...).Seconds()
	}
	b.Cleanup(func() {
		seconds(peer, "down", "-v")
		m.run("docker", "rmi", "peer-app")
	})

	var took medians
	took.add("first-up-s", seconds(ciao, "up"))
	seconds(ciao, "down", "-v")
	for b.Loop() {
		ours, again := seconds(ciao, "up"), seconds(ciao, "up")
		seconds(ciao, "down", "-v")
		theirs, theirsAgain := seconds(peer, "up", "--wait"), seconds(peer, "up", "--wait")
		seconds(peer, "down", "-v")
		took.add("up-s", ours)
		took.add("second-up-s", again)
		took.add("second-up-x-of-docker", again/theirsAgain) // both run the migration again
		took.add("docker-s", theirs)
		took.add("x-of-docker", ours/theirs)
	}
	took.report(b)
}
