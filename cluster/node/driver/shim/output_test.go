package shim

import (
	"bytes"
	"os"
	"testing"

	"github.com/ciaocloud/ciao/cluster/node/driver"
)

func TestOutputIsBounded(t *testing.T) {
	s := Shim{Directory: t.TempDir(), Owner: "i"}
	output, err := os.OpenFile(s.File(outputFile), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer output.Close()
	say := func(text []byte) {
		if _, err := output.Write(text); err != nil {
			t.Fatal(err)
		}
	}
	say(append(bytes.Repeat([]byte("x"), maxOutput+1000), "\nbefore\n"...))
	s.Bound()
	say([]byte("after\n")) // the program goes on in the same file
	kept, err := os.ReadFile(s.File(outputFile + ".1"))
	if err != nil || len(kept) != maxOutput || !bytes.HasSuffix(kept, []byte("\nbefore\n")) {
		t.Errorf("kept %d bytes (%v)", len(kept), err)
	}
	now, err := os.ReadFile(s.File(outputFile))
	if err != nil || string(now) != "after\n" {
		t.Errorf("the output is %q (%v)", now, err)
	}
	if last := s.LastLine(); last != "after" {
		t.Errorf("last line is %q", last)
	}
}

func TestFollowerIsToldOfMissedOutput(t *testing.T) {
	s := Shim{Directory: t.TempDir(), Owner: "i"}
	rotate := func(text string) {
		_ = os.Rename(s.File(outputFile), s.File(outputFile+".1")) // at first there is none
		if err := os.WriteFile(s.File(outputFile), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	rotate("a")
	follower := &reader{shim: s, rest: restOf}
	defer func() { follower.file.Close() }()
	var got bytes.Buffer
	for _, files := range []string{"", "b", "cde"} {
		for _, text := range files {
			rotate(string(text))
		}
		chunks, err := follower.more()
		if err != nil {
			t.Fatal(err)
		}
		for _, chunk := range chunks {
			got.Write(chunk.Text)
		}
	}
	if want := "ab\n" + Missed + "de"; got.String() != want {
		t.Errorf("the follower got %q, want %q", got.String(), want)
	}
}

func TestWholeLogFailsIfItsStartMayBeGone(t *testing.T) {
	s := Shim{Directory: t.TempDir(), Owner: "i"}
	for _, step := range []struct {
		file, text string
		want       error
	}{{outputFile, "x", nil}, {olderFile, "xx", driver.ErrLogIncomplete}} {
		if err := os.WriteFile(s.File(step.file), []byte("x"), 0o600); err != nil {
			t.Fatal(err)
		}
		var got bytes.Buffer
		if err := s.Logs(t.Context(), driver.WholeLog, true, &got); err != step.want || got.String() != step.text {
			t.Errorf("with %s: %q, %v", step.file, &got, err)
		}
	}
}
