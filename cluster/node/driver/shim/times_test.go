package shim

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster/node/driver"
)

func TestTimesSurviveRotation(t *testing.T) {
	s := Shim{Directory: t.TempDir()}
	printAt := func(second int64, text string) {
		file, _ := os.OpenFile(s.File(outputFile), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
		file.WriteString(text)
		file.Close()
		os.Chtimes(s.File(outputFile), time.Time{}, time.Unix(second, 0))
	}
	rotate := func() { os.Rename(s.File(outputFile), s.File(olderFile)) }
	expect := func(lines int, want string) {
		t.Helper()
		got := ""
		err := s.TimedLogs(t.Context(), driver.LogQuery{Lines: lines}, func(chunks []driver.LogChunk) error {
			for _, chunk := range chunks {
				got += fmt.Sprintf("%d:%s", chunk.Time.Unix(), chunk.Text)
			}
			return nil
		})
		if err != nil || got != want {
			t.Errorf("got %q, %v; want %q", got, err, want)
		}
	}
	printAt(10, "a\n")
	s.markOutput(mark{})
	printAt(20, "b\n") // rotated before it was marked
	rotate()
	printAt(30, "c\n")
	s.markOutput(mark{})
	printAt(40, "d\n") // while no launcher ran
	printAt(50, "e\n")
	expect(-1, "10:a\n20:b\n30:c\n50:d\ne\n")
	rotate()
	printAt(60, "f\n")
	expect(2, "50:e\n60:f\n")
	if files, _ := filepath.Glob(s.File("times-*")); len(files) != 2 {
		t.Errorf("files of marks: %v", files)
	}
}

func TestThinningIsBoundedAndEven(t *testing.T) {
	var marks []mark
	const seconds = 10 * maxMarks
	for i := range int64(seconds) {
		if marks = append(marks, mark{i, i}); len(marks) > maxMarks {
			if marks = thin(marks); len(marks) > maxMarks*3/4+1 {
				t.Fatalf("%d marks are left", len(marks))
			}
		}
	}
	for i := range marks[1:] {
		if gap := marks[i+1].Time - marks[i].Time; gap > seconds/(maxMarks/4) {
			t.Fatalf("no mark for %d seconds after %d", gap, marks[i].Time)
		}
	}
}
