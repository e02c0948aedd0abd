package screen

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
)

func readLog(t *testing.T, find, text string) (lines []string) {
	t.Helper()
	frame, err := new(Budget).ReadLog(t.Context(), "blue", find, func(_ context.Context, w io.Writer) error {
		_, err := io.WriteString(w, text)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, line := range frame.Lines {
		lines = append(lines, line.HTML)
	}
	return lines
}

func TestLogIsDrawn(t *testing.T) {
	for name, c := range map[string]struct{ find, log, want string }{
		"lines":             {"", "a\r\n\n\t<b>\nunfinished", "a||\t&lt;b&gt;|unfinished"},
		"colours":           {"", "\x1b[31ma\nb\x1b[0;8mc\n", `<span class="f1">a</span>|<span class="f1">b</span>c`},
		"other escapes":     {"", "a\n\x1b[A\x1b[2K\x1bc\x1b]0;t\a\a\bb\xff\n", "a|b\ufffd"},
		"progress bar":      {"", "10%\r50%\r100%\r\n", "100%"},
		"unterminated":      {"", "a\x1b]0;title\nb\x1b[\nc\xe6\nd\n", "a|b|c\ufffd|d"},
		"endless combining": {"", "e" + strings.Repeat("\u0301", 500), "e" + strings.Repeat("\u0301", 17)},
		"long line": {"", strings.Repeat("x", 1<<20) + "\nb",
			strings.Repeat("x", maxLine) + `<span class="omitted"> … 1040384 more characters in the download</span>|b`},
		"find":               {"É.", "é.<É.\néx\n", `<span class="found">é.</span>&lt;<span class="found">É.</span>`},
		"find across colour": {"bc", "ab\x1b[1mcd", `a<span class="found">bc</span><span class="bo">d</span>`},
	} {
		if diff := cmp.Diff(c.want, strings.Join(readLog(t, c.find, c.log), "|")); diff != "" {
			t.Errorf("%s (-want +got):\n%s", name, diff)
		}
	}
}

func TestLogIsBounded(t *testing.T) {
	lines := readLog(t, "", "first\n"+strings.Repeat("x\n", LogLines))
	if len(lines) != LogLines || lines[0] != "x" {
		t.Errorf("%d lines, from %q", len(lines), lines[0])
	}
	if size := len(strings.Join(readLog(t, "", strings.Repeat(strings.Repeat("<", maxLine)+"\n", 100)), "")); size > maxHistory {
		t.Errorf("%d bytes of HTML", size)
	}
}

func TestFollowingSendsOnlyWhatIsNew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broken := errors.New("broken")
		var got []string
		err := new(Budget).FollowLog(t.Context(), "blue", func(_ context.Context, w io.Writer) error {
			for i, text := range []string{"a\n", "b", "c\n", "d\n"} {
				time.Sleep([]time.Duration{time.Minute, 100 * time.Millisecond, time.Second, time.Second}[i])
				fmt.Fprint(w, text)
			}
			return broken
		}, func(f Frame) error {
			got = append(got, fmt.Sprint(f.Lines))
			return nil
		})
		if diff := cmp.Diff([]string{"[{0 a} {1 b}]", "[{1 bc}]", "[{2 d}]"}, got); diff != "" || err != broken {
			t.Errorf("error %v, frames (-want +got):\n%s", err, diff)
		}
	})
}
