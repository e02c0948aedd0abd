//go:build linux && !clientonly

package hostcli

import (
	"fmt"
	"io"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
	"github.com/ciaocloud/ciao/cluster/internal/foreign"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// runFlags are the flags of `ciao edge run`.
type runFlags struct {
	name, cpus, memory, class string
	ports, environment        []string
	count                     int
	dry                       bool
}

func (e *edgeCommands) run() *cli.Command {
	var f runFlags
	return e.output.For(&cli.Command{
		Name:      "run",
		ArgsUsage: "IMAGE|FILE [ARGUMENT…]",
		Usage:     "Run a container, or those of a request file, on members that have room",
		UsageText: `  sudo ciao edge run --name web --cpus 2 --memory 256 -p 8080:80 nginx
  sudo ciao edge run --count 3 -e ZONE=a busybox sleep 3600
  ciao edge run request.yml --dry-run`,
		Description: `Everything after IMAGE replaces the image's command. FILE ends in .yml, .yaml or .json, or is -
for standard input. It returns when all containers run; if one cannot, the others are deleted.`,
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "name", Aliases: []string{"n"}, Destination: &f.name, Usage: "`NAME` of the container (default a generated one)"},
			&cli.StringFlag{Name: "cpus", Aliases: []string{"c"}, Destination: &f.cpus, Usage: "`NUMBER` of CPUs, such as 2 or 0.25"},
			&cli.StringFlag{Name: "memory", Aliases: []string{"m"}, Destination: &f.memory, Usage: "`SIZE` of its memory (MiB, or such as 2GiB)"},
			cpuClassFlag(&f.class, "`CLASS` of CPUs: high runs only on such members, low on any"),
			terminal.Repeated(&cli.StringFlag{Name: "publish", Aliases: []string{"p"}, Usage: "publish a `PORT` at the host: [HOST:]CONTAINER[/udp]; may be repeated"}, &f.ports),
			terminal.Repeated(&cli.StringFlag{Name: "env", Aliases: []string{"e"}, Usage: "set a `VARIABLE`: NAME=VALUE, or NAME to pass yours; may be repeated"}, &f.environment),
			&cli.IntFlag{Name: "count", Value: 1, Destination: &f.count, Usage: "`NUMBER` of copies, each on another member"},
			&cli.BoolFlag{Name: "dry-run", Destination: &f.dry, Usage: "check the request and print it; needs no edge"},
		},
		Action: e.local(func(run *cli.Context) error {
			request, err := f.request(run)
			if err != nil {
				return err
			}
			if f.dry {
				return e.printRequest(run.App.Writer, request)
			}
			daemon, err := e.machine.Edge()
			if err != nil {
				return err
			}
			containers, err := daemon.Run(run.Context, request, printProgress(run))
			if err != nil {
				return err
			}
			if !e.forPeople() {
				return terminal.List(run.App.Writer, *e.output, containers, containerColumns)
			}
			for _, c := range containers {
				fmt.Fprintln(run.App.Writer, terminal.Printable(c.Name+" runs on "+endpoints(c)))
			}
			return nil
		}),
	})
}

// AfterEdgeImage is terminal.Hints.Verbatim: flags after the image belong to the container.
func (Commands) AfterEdgeImage(command string, arguments []string) bool {
	return command == "ciao edge run" && len(arguments) == 1 && !isRequestFile(arguments[0])
}

// isRequestFile distinguishes files from images, whose names cannot begin with . or /.
func isRequestFile(argument string) bool {
	return argument == "-" || strings.HasPrefix(argument, ".") || strings.HasPrefix(argument, "/") ||
		slices.Contains([]string{".yml", ".yaml", ".json"}, strings.ToLower(filepath.Ext(argument)))
}

// request builds and validates what the command line asks for.
func (f *runFlags) request(run *cli.Context) (request edgeapi.Run, err error) {
	if request.Count = f.count; f.count < 1 {
		return request, terminal.Usage("--count is %d; it must be at least 1", f.count)
	}
	environment, err := parseEnvironment(f.environment)
	if err != nil {
		return request, err
	}
	if isRequestFile(run.Args().First()) {
		request.Containers, err = containersOfFile(run)
	} else {
		request.Containers, err = f.containersOfImage(run)
	}
	if err != nil {
		return request, err
	}
	for i := range request.Containers {
		if c := &request.Containers[i]; c.Environment == nil {
			c.Environment = environment
		} else {
			maps.Copy(c.Environment, environment)
		}
	}
	return request, request.Validate()
}

func containersOfFile(run *cli.Context) ([]edgeapi.Container, error) {
	name := run.Args().First()
	if run.NArg() > 1 {
		return nil, terminal.Usage("%s is one argument too many; a file has the arguments of its containers", terminal.Quote(run.Args().Get(1)))
	}
	for _, flag := range []string{"name", "cpus", "memory", "cpu-class", "publish"} {
		if run.IsSet(flag) {
			return nil, terminal.Usage("--%s applies to an image; with a file, set it there for each container", flag)
		}
	}
	data, err := terminal.Interruptible(run.Context, func() ([]byte, error) {
		if name == "-" {
			return config.ReadAll(terminal.FileTitle(name), run.App.Reader)
		}
		return config.ReadFile(name)
	})
	if err != nil {
		return nil, err
	}
	request, said, err := foreign.ParseRequest(terminal.FileTitle(name), data)
	if err != nil {
		return nil, err
	}
	for _, note := range said {
		terminal.Notes(run.App.ErrWriter)(note)
	}
	return request.Containers, nil
}

func (f *runFlags) containersOfImage(run *cli.Context) (_ []edgeapi.Container, err error) {
	c := edgeapi.Container{Name: f.name, Image: run.Args().First(), Args: run.Args().Tail()}
	if f.cpus != "" {
		if err := c.CPUs.UnmarshalText([]byte(f.cpus)); err != nil {
			return nil, terminal.Usage("--cpus: %w", err)
		}
	}
	if f.memory != "" && f.memory != "0" { // 0 is the default, as in CARAVELA and Docker
		if c.MemoryMiB, err = parseMemory(f.memory); err != nil {
			return nil, err
		}
	}
	if c.CPUClass, err = parseCPUClass(f.class); err != nil {
		return nil, err
	}
	for _, text := range f.ports {
		port, err := foreign.ParsePort(text)
		if err != nil {
			return nil, terminal.Usage("--publish: %w", err)
		}
		c.Ports = append(c.Ports, port)
	}
	if len(c.Args) > 0 && isFlagOf(run.Command, c.Args[0]) {
		fmt.Fprintf(run.App.ErrWriter, "warning: %s follows the image, so it goes to the container; flags of ciao come before the image\n", terminal.Quote(c.Args[0]))
	}
	return []edgeapi.Container{c}, nil
}

func isFlagOf(command *cli.Command, word string) bool {
	name, _, _ := strings.Cut(strings.TrimLeft(word, "-"), "=")
	return strings.HasPrefix(word, "-") && slices.ContainsFunc(command.Flags, func(flag cli.Flag) bool { return slices.Contains(flag.Names(), name) })
}

func parseEnvironment(variables []string) (environment map[string]string, err error) {
	for _, variable := range variables {
		name, value, found := strings.Cut(variable, "=")
		if !found {
			if value, found = os.LookupEnv(name); !found {
				return nil, terminal.Usage("--env %s: that variable is not set here (sudo drops most); write NAME=VALUE", terminal.Quote(name))
			}
		}
		if environment == nil {
			environment = map[string]string{}
		}
		environment[name] = value
	}
	return environment, nil
}

// parseMemory returns MiB, rounded up.
func parseMemory(text string) (int64, error) { return parseMiB("--memory", text) }

// parseMiB parses a size flag and rounds it up to whole MiB.
func parseMiB(flag, text string) (int64, error) {
	mib, err := terminal.MiB(text, "MiB")
	if err != nil {
		return 0, terminal.Usage("%s: %w", flag, err)
	}
	return mib, nil
}

// cpuClassFlag also has CARAVELA's two spellings.
func cpuClassFlag(class *string, usage string) cli.Flag {
	return &cli.StringFlag{Name: "cpu-class", Aliases: []string{"cpuClass", "cc"}, Destination: class, Action: terminal.NotEmpty("cpu-class"), Usage: usage}
}

// parseCPUClass also accepts the numbers of CARAVELA's README.
func parseCPUClass(text string) (edgeapi.CPUClass, error) {
	switch strings.ToLower(text) {
	case "":
		return "", nil
	case "low", "0":
		return edgeapi.Low, nil
	case "high", "1":
		return edgeapi.High, nil
	}
	return "", terminal.Usage("--cpu-class %s: use low or high", terminal.Quote(text))
}

var requestColumns = terminal.Columns("name, image, cpus, memory, cpu class, ports, colocate, args", map[string]func(edgeapi.Container) string{
	"memory": func(c edgeapi.Container) string { return fmt.Sprint(c.MemoryMiB, " MiB") },
	"args":   func(c edgeapi.Container) string { return strings.Join(c.Args, " ") },
	"ports": func(c edgeapi.Container) string {
		var ports []string
		for _, p := range c.Ports {
			ports = append(ports, strings.TrimPrefix(fmt.Sprint(p.Published, ":", p.Port, protocolSuffix(p.Protocol)), "0:"))
		}
		return strings.Join(ports, ",")
	},
})

// printRequest prints a request with its defaults. Its JSON and YAML are a request file.
func (e *edgeCommands) printRequest(out io.Writer, request edgeapi.Run) error {
	var file foreign.Request
	for _, c := range request.Containers {
		for n := 1; n <= request.Count; n++ {
			one := c.WithDefaults()
			if request.Count > 1 && c.Name != "" {
				one.Name = edgeapi.CopyName(c.Name, n)
			}
			file.Containers = append(file.Containers, one)
		}
	}
	if e.output.Format == "table" || e.output.Template != "" {
		return terminal.List(out, *e.output, file.Containers, requestColumns)
	}
	return terminal.Show(out, *e.output, file, nil)
}

// endpoints returns the published addresses of a container, or else its host's.
func endpoints(c edgeapi.Status) string {
	if len(c.Ports) == 0 {
		return c.Member.String()
	}
	return strings.Join(namesOf(c.Ports, func(p edgeapi.PublishedPort) string {
		return netip.AddrPortFrom(c.Member, uint16(p.Published)).String() + protocolSuffix(p.Protocol)
	}), ", ")
}
