package deletion

import (
	"testing"

	"github.com/ciaocloud/ciao/cluster"
)

func TestOutlookOnADiskThatIsShortOfSpace(t *testing.T) {
	for disk, want := range map[cluster.Amount]Outlook{
		{}:                                      Kept,
		{TotalMiB: -1, AvailableMiB: -1}:        Kept,
		{TotalMiB: 1441, AvailableMiB: 100}:     NoRoom,
		{TotalMiB: 1441, AvailableMiB: 150}:     Kept,
		{TotalMiB: 1 << 20, AvailableMiB: 2000}: NoRoom,
		{TotalMiB: 1 << 20, AvailableMiB: 2100}: Kept,
	} {
		if got := Kept.Given(disk); got != want || Nothing.Given(disk) != Nothing {
			t.Errorf("%+v: got %d, want %d", disk, got, want)
		}
	}
}
