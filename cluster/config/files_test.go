package config

import (
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster/api"
)

func repeated(n int, format string) string {
	var text strings.Builder
	for i := range n {
		fmt.Fprintf(&text, format, i)
	}
	return text.String()
}

// Every bound that the API's schema puts on a workload is found in the file, with its line.
func TestFilesHaveTheBoundsOfTheAPI(t *testing.T) {
	checked := 0
	var check func(of reflect.Type, path, around string)
	check = func(of reflect.Type, path, around string) {
		for _, field := range reflect.VisibleFields(of) {
			key, _, _ := strings.Cut(field.Tag.Get("json"), ",")
			item := "a,"
			switch inner := field.Type; {
			case field.Anonymous:
			case inner.Kind() == reflect.Struct:
				check(inner, key+".", key+": {%s}")
			case inner.Kind() == reflect.Slice && inner.Elem().Kind() == reflect.Struct:
				check(inner.Elem(), key+"[0].", key+": [{%s}]")
				item = "{},"
			}
			for tag, value := range map[string]func(int) string{
				"maxLength":     func(n int) string { return "/" + strings.Repeat("a", n-1) },
				"maxItems":      func(n int) string { return "[" + strings.Repeat(item, n) + "]" },
				"maxProperties": func(n int) string { return "{" + repeated(n, "a%d: 1,") + "}" },
			} {
				bound, err := strconv.Atoi(field.Tag.Get(tag))
				if err != nil {
					continue
				}
				checked++
				text := "kind: container\n" + fmt.Sprintf(around, key+": "+value(bound+1))
				if _, err := ParseWorkloads("f", []byte(text)); err == nil || !strings.Contains(err.Error(), ": "+path+key+": ") {
					t.Errorf("%s%s beyond %s %d: %.300v", path, key, tag, bound, err)
				}
			}
		}
	}
	check(reflect.TypeFor[api.CreateWorkload](), "", "%s")
	if checked < 10 {
		t.Errorf("only %d bounds were found", checked)
	}
}

// The limit on problems holds for a file as a whole, whichever step finds them.
func TestReadingStopsAfterTwentyProblems(t *testing.T) {
	for name, text := range map[string]string{
		"in many documents": repeated(1000, "---\nname: w\nk%d: 1\n"),
		"in a list":         "items:\n" + repeated(1000, "- {k%d: 1}\n"),
		"in values":         "instances:\n" + repeated(1000, "- {name: A%d, workload: w}\n"),
		"in one workload":   "name: w\nkind: container\nimage: a\nenvironment:\n" + repeated(200, "  A=%d: a\n"),
	} {
		_, err := ParseManifest("f", []byte(text))
		if said := fmt.Sprint(err); strings.Count(said, "line ") != 20 || !strings.Contains(said, "stopped after 20 problems") {
			t.Errorf("%s: %.3000s", name, said)
		}
	}
}

func TestFilesBoundTheirInstances(t *testing.T) {
	var files Files
	entries := func(stem string, n int) *strings.Reader {
		return strings.NewReader("instances:\n" + repeated(n, "- {name: "+stem+"%d, workload: w, count: 10000}\n"))
	}
	if err := files.Read("first", entries("a", MaxFileInstances/10000)); err != nil {
		t.Fatal(err)
	}
	if err := files.Read("second", entries("b", 1)); err == nil || !strings.Contains(err.Error(), "second: invalid: line 2, column 34: instances[0].count: this makes more than 250000") {
		t.Error(err)
	}
}
