package create

import (
	"errors"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
)

func TestJudgeNesting(t *testing.T) {
	off := qemu.Nesting{Problem: "it is off", Fix: "modprobe"}
	if warning, err := judgeNesting(off, false); err != nil || !strings.Contains(warning, "`modprobe`") {
		t.Errorf("a workload that can do without: %q, %v", warning, err)
	}
	if _, err := judgeNesting(off, true); !errors.Is(err, ccloudvm.ErrHost) || !strings.Contains(err.Error(), "`modprobe`") {
		t.Errorf("a workload that needs it: %v", err)
	}
}
