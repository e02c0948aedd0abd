package compose

import (
	"encoding/binary"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/cluster/config/machine"
)

// The expected values are those of Docker Compose 5.5.
func TestTextStaysText(t *testing.T) {
	options := files{
		".env": "FROM_FILE=a$$b\nSHADOWED=file\n",
		"raw":  "RAW=\"$kept\" # all\n",
		"compose.yaml": `
services:
  a:
    image: a
    entrypoint: ""
    command: sh -c 'echo "$$HOME" ${FROM_FILE}' "two words"
    env_file: [{path: raw, format: raw}, {path: absent, required: false}]
    environment:
      QUOTED: "0123"
      YES: yes
      CLOCK: 22:22
      EMPTY: ""
      UNSET:
      SHADOWED:
      DEFAULT: ${NOTHING:-0123}
      BLANK: $NOTHING
      FOLDED: >
        one
          two
      OCTAL: 0123
  b: {image: b, command: [], environment: [N=0123, E=1e3, D=2024-01-02, EMPTY=, UNSET]}
`}.write(t)
	options.Environ = []string{"SHADOWED=shell"}
	p := load(t, options)
	a, b := specOf(t, p, "a"), specOf(t, p, "b")
	got := []any{a.Entrypoint, a.Command, a.Environment, b.Command, b.Environment}
	want := []any{
		[]string{""},
		[]string{"sh", "-c", `echo "$HOME" a$b`, "two words"},
		map[string]string{
			"QUOTED": "0123", "YES": "yes", "CLOCK": "22:22", "EMPTY": "", "SHADOWED": "shell", "DEFAULT": "0123", "BLANK": "",
			"FOLDED": "one\n  two\n", "OCTAL": "83", "RAW": `"$kept" # all`,
		},
		[]string(nil),
		map[string]string{"N": "0123", "E": "1e3", "D": "2024-01-02", "EMPTY": ""},
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
	wantLines(t, p.Notes, "compose.yaml:16: $NOTHING: not set", "compose.yaml:20: OCTAL: read as a number")
}

// layered uses every way in which one file can bring in another.
var layered = files{
	".env": "TAG=1\nLINES=\"a\nb\"\n",
	"compose.yaml": `include: [db/compose.yaml]
x-common: &common {restart: always, environment: {A: anchor}}
services:
  web:
    <<: *common
    extends: {file: lib/base.yaml, service: app}
    ports: ["80:80"]
    devices: [/dev/fuse]
  replica: {extends: db}
`,
	"compose.override.yaml": "services:\n  web:\n    devices: !reset []\n    ports: !override ['81:80']\n",
	"lib/base.yaml":         "services:\n  root:\n    image: app:$TAG\n    env_file: app.env\n  app: {extends: root, command: echo $$1}\n  unused: {image: '${NO:?}'}\n",
	"lib/app.env":           "B=é\nC=$LINES",
	"db/compose.yaml":       "services:\n  db:\n    image: db:$TAG-$OWN\n    volumes: [./data:/data]\n",
	"db/.env":               "TAG=hidden\nOWN=2\n",
}

func TestFilesAreMergedInAnyEncoding(t *testing.T) {
	wide := func(order binary.AppendByteOrder, text string) string {
		var data []byte
		for _, unit := range utf16.Encode([]rune(text)) {
			data = order.AppendUint16(data, unit)
		}
		return string(data)
	}
	for name, encode := range map[string]func(string) string{
		"clean":               func(text string) string { return text },
		"BOM and CRLF":        func(text string) string { return "\ufeff" + strings.ReplaceAll(text, "\n", "\r\n") },
		"UTF-16":              func(text string) string { return wide(binary.LittleEndian, "\ufeff"+text) },
		"UTF-16 without mark": func(text string) string { return wide(binary.BigEndian, text) },
	} {
		encoded := files{}
		for path, text := range layered {
			encoded[path] = encode(text)
		}
		p := load(t, encoded.write(t))
		web, db := specOf(t, p, "web"), specOf(t, p, "replica")
		got := fmt.Sprintf("%s %q %q %v %s; %s %s", web.Image, web.Command, web.Environment, web.Ports, web.OnExit, db.Image, db.Volumes[0].Volume)
		if want := `app:1 ["echo" "$1"] map["A":"anchor" "B":"é" "C":"a\nb"] [{80 tcp cnci 81 0}] restart; db:1-2 shop-mount-db-data`; got != want {
			t.Errorf("%s:\n got %s\nwant %s", name, got, want)
		}
	}
}

func TestOneRefusalNamesEveryProblem(t *testing.T) {
	wantLines(t, refusalOf(t, files{
		"compose.yaml": `include: [other.yaml]
x-host: &host
  pid: host
services:
  a:
    <<: *host
    image: ${IMAGE:?name one}
    environment:
      - TWO=${ONE:?}${TWO:?}
    depends_on: [b]
    restrat: always
    volumes:
      - dta:/data
      - /var/run/docker.sock:/var/run/docker.sock
    ports:
      - 80:80
      - eighty
  b:
    extends: {file: base.yaml, service: base}
    depends_on: [a, nobody]
    healthcheck:
      interval: soon
    env_file: bad.env
    ports: ["80:81"]
  hidden: {profiles: [debug], image: x, network_mode: host}
volumes: {data: }
`,
		"compose.override.yaml": "services:\n  a:\n    volumes:\n      - /proc:/host\n    cap_add: [FLY]\n",
		"base.yaml":             "services:\n  base:\n    image: b\n    uts: host\n",
		"other.yaml":            "services:\n  c:\n    image: c\n    pid: host\n    init: perhaps\n  d: {}\n  e:\n    image: e\n    develop:\n      watch:\n        - {path: ., action: restart, ignores: [a]}\n",
		"bad.env":               "A=1\nPASSWORD='hunter2\nB=2\n",
	}.write(t)),
		"bad.env:2: a quote is not closed",
		"base.yaml:4: services.b.uts: needs the host",
		"compose.override.yaml:4: services.a.volumes: /proc belongs to the host",
		`compose.override.yaml:5: services.a.cap_add: "FLY" is not a capability`,
		"compose.yaml:3: services.a.pid: needs the host",
		"compose.yaml:7: services.a.image: the variable IMAGE is required (name one); set it",
		"compose.yaml:9: …ONE is required",
		"compose.yaml:9: …TWO is required",
		"compose.yaml:11: services.a.restrat: is not a Compose key; did you mean restart?",
		"compose.yaml:13: …dta is not defined; did you mean data?",
		"compose.yaml:14: …Docker's socket",
		"compose.yaml:16: …port 80 is published by b, too (compose.yaml:24)",
		"compose.yaml:17: services.a.ports: …eighty",
		"compose.yaml:20: …forms a cycle, a -> b -> a",
		"compose.yaml:20: …nobody is not defined",
		"compose.yaml:22: services.b.healthcheck.interval: …like 30s",
		"other.yaml:4: services.c.pid:",
		"other.yaml:5: services.c.init: …perhaps",
		"other.yaml:6: services.d.image: is missing",
		"other.yaml:11: services.e.develop.watch.ignores: is not a Compose key; did you mean ignore?",
	)
}

func TestUnusableFiles(t *testing.T) {
	const minimal = "services: {a: {image: a}}\n"
	bomb, doubling := "x-0: &a0 [x, x]\n", "A0=xxxxxxxx\n"
	copies := "services:\n  a0: {image: a, command: " + strings.Repeat("x", 512<<10) + "}\n"
	for n := 1; n < 40; n++ {
		bomb += fmt.Sprintf("x-%d: &a%[1]d [*a%d, *a%[2]d]\n", n, n-1)
		doubling += fmt.Sprintf("A%d=$A%d$A%[2]d\n", n, n-1)
		copies += fmt.Sprintf("  a%d: {extends: a0}\n", n)
	}
	for want, project := range map[string]files{
		"compose.yaml:1: with its aliases expanded":                            {"compose.yaml": bomb},
		"compose.yaml: with its aliases and bases":                             {"compose.yaml": copies},
		"compose.yaml:1: services.a.ports: …narrow":                            {"compose.yaml": "services: {a: {image: a, ports: ['1-65535:1-65535']}}"},
		"compose.yaml:1: services.a.logging: driver must be":                   {"compose.yaml": "services: {a: {image: a, logging: {driver: [a]}}}"},
		"compose.yaml:1: services.a.volumes: …did you mean read_only?":         {"compose.yaml": "services: {a: {image: a, volumes: [{type: volume, target: /a, readonly: true}]}}"},
		"compose.yaml:4: services.a.environment: has an item that is not text": {"compose.yaml": "services:\n  a:\n    environment:\n    - A: b\n    image: a"},
		".env: the variables expand":                                           {"compose.yaml": minimal, ".env": doubling},
		"compose.yaml: the variables expand":                                   {"compose.yaml": minimal + "x-a: " + strings.Repeat("${A:-}", 5000)},
		"compose.yaml has more than 1024 KiB":                                  {"compose.yaml": strings.Repeat("#", 2<<20)},
		"compose.yaml: has no services":                                        {"compose.yaml": ""},
		"compose.yaml:2: YAML does not allow tabs":                             {"compose.yaml": "services:\n\ta: {}\n"},
		"compose.yaml:1: web: …move the service below":                         {"compose.yaml": "web: {image: a}\n"},
		"compose.yaml:1: services: must be a mapping":                          {"compose.yaml": "services: [a]\n"},
		`compose.yaml:1: "image" is also in line 1`:                            {"compose.yaml": "services: {a: {image: a, image: b}}"},
		"compose.yaml:1: dir is not a regular file":                            {"compose.yaml": "services: {a: {image: a, env_file: dir}}", "dir/": ""},
		"compose.yaml:1: include: files are not fetched":                       {"compose.yaml": "include: ['oci://registry.example/a']"},
		"b.yaml:1: include: compose.yaml leads back":                           {"compose.yaml": "include: [b.yaml]", "b.yaml": "include: [compose.yaml]"},
		"b.yaml:1: …leads back":                                                {"compose.yaml": "services: {a: {extends: {file: b.yaml, service: b}}}", "b.yaml": "services: {b: {extends: b}}"},
		"compose.yaml:1: services.a.extends: a leads":                          {"compose.yaml": "services: {a: {extends: a}}"},
		".env:2: is not NAME=VALUE":                                            {"compose.yaml": minimal, ".env": "A=1\nnot! this\n"},
		"compose.yaml:1: services.a.user: has an incompl":                      {"compose.yaml": "services: {a: {image: a, user: '${A'}}"},
	} {
		wantLines(t, refusalOf(t, project.write(t)), want)
	}
}

func TestFindingAProject(t *testing.T) {
	base := files{
		"compose.yaml":       "services: {a: {image: a}, b: {image: b, profiles: [more], depends_on: [a]}, c: {image: c}}",
		"sub/":               "",
		"other/.env":         "COMPOSE_FILE=one.yaml:two.yaml\nCOMPOSE_PATH_SEPARATOR=:\nCOMPOSE_PROFILES=x, y\nN=Named",
		"other/one.yaml":     "name: ${N}_one\nservices: {one: {image: a, profiles: [y]}}",
		"other/two.yaml":     "services: {two: {image: a}}",
		"broken/compose.yml": "services: {a: {pid: host}}",
	}.write(t).WorkingDir
	for want, options := range map[string]Options{
		"shop true [a c] [shop-b]":       {WorkingDir: "sub"},
		"shop true [a b c] []":           {Profiles: []string{"more"}},
		"shop true [a b] [shop-c]":       {Services: []string{"b"}},
		"my-shop false [a c] [my-shop-b": {Environ: []string{"COMPOSE_PROJECT_NAME=My-Shop"}},
		"named-one-… false [one two] []": {WorkingDir: "other"},
		"p false [in] []":                {Name: "p", Files: []string{"-"}, Stdin: strings.NewReader("services: {in: {image: a}}")},
	} {
		options.WorkingDir = filepath.Join(base, options.WorkingDir)
		p := load(t, options)
		var names []string
		for _, s := range p.Files.Services {
			names = append(names, s.Aliases[0])
		}
		wantLines(t, []string{fmt.Sprint(p.Name, " ", p.Implied, names, p.Inactive)}, want)
	}
	if id, err := Identify(t.Context(), Options{WorkingDir: filepath.Join(base, "broken")}); id.Name != "broken" || err != nil {
		t.Errorf("an untranslatable project is %+v, %v", id, err)
	}
	nowhere := Options{WorkingDir: t.TempDir()}
	if _, err := Identify(t.Context(), nowhere); !errors.Is(err, ErrNoFile) {
		t.Errorf("without a file: %v", err)
	}
	nowhere.Name = "A_b"
	if id, err := Identify(t.Context(), nowhere); id != (Identity{Name: "a-b-648fa9b3", Machine: machine.Local()}) || err != nil {
		t.Errorf("with only a name: %+v, %v", id, err)
	}
}

func TestIsCompose(t *testing.T) {
	for text, want := range map[string]bool{"\ufeffservices:\r\n  a: {}": true, "include: [a.yaml]": true, "services: []\nvolumes: []": false, "name: a\nimage: b": false} {
		if IsCompose([]byte(text)) != want {
			t.Errorf("%q: want %v", text, want)
		}
	}
}
