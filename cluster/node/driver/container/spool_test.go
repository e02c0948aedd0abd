package container

import (
	"io"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestSpoolIsEncrypted(t *testing.T) {
	want := strings.Repeat("hunter2-hunter2 ", 20_000) // more than the buffer holds
	s, err := new(spoolBudget).spool(driver.Copy{Scratch: t.TempDir()}, func(w io.Writer) error {
		_, err := io.WriteString(w, want)
		return err
	})
	require.NoError(t, err)
	defer s.Close()
	stored, err := io.ReadAll(io.NewSectionReader(s.file, 0, 1<<20))
	if err != nil || len(stored) != len(want) || strings.Contains(string(stored), "hunter2") {
		t.Errorf("the disk has %d bytes that begin with %.20q: %v", len(stored), stored, err)
	}
	if got, err := io.ReadAll(s); err != nil || string(got) != want {
		t.Errorf("read %d bytes that begin with %.20q: %v", len(got), got, err)
	}
}

func TestSpoolReturnsItsBytes(t *testing.T) {
	var budget spoolBudget
	for _, failure := range []error{nil, io.ErrUnexpectedEOF} {
		s, err := budget.spool(driver.Copy{Tenant: "blue", Scratch: t.TempDir()}, func(w io.Writer) error {
			if _, err := w.Write(make([]byte, 1<<20)); err != nil || budget.tenants["blue"] != 1<<20 {
				t.Errorf("counted %v: %v", budget.tenants, err)
			}
			return failure
		})
		if err == nil {
			s.Close()
		}
		if err != failure || budget.total != 0 || len(budget.tenants) != 0 {
			t.Errorf("after %v, %d bytes are counted: %v", err, budget.total, budget.tenants)
		}
	}
}
