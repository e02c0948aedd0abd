package terminal

import (
	"strings"
	"testing"
)

func TestSize(t *testing.T) {
	for text, want := range map[string]int64{
		"512MiB": 512 << 20, "1.5GiB": 3 << 29, "10 GiB": 10 << 30, "2g": 2 << 30, "2G": 2 << 30, "64M": 64 << 20, "1Ti": 1 << 40, "1t": 1 << 40,
		"3GB": 3e9, "3kB": 3000, "100B": 100, " 1GiB ": 1 << 30, "0.5 gib": 1 << 29, "1.125GiB": 9 << 27,
	} {
		if got, err := Size(text, ""); got != want || err != nil {
			t.Errorf("%q is %d, %v; want %d", text, got, err, want)
		}
	}
	if got, err := Size("2048", "MiB"); got != 2<<30 || err != nil {
		t.Errorf("2048 MiB without the unit: %d, %v", got, err)
	}
	for _, text := range []string{
		"", "1,5GiB", "1,500GiB", "15", "0GiB", "GiB", "-1GiB", "1.5.2GiB", "1e3GiB", "much", "5 apples", "1GiBx", "1Gi B", "٣GiB", "NaNGiB", "InfGiB", "0x10MiB", "9999999999TiB", "1/2GiB", "1_000MiB", "½GiB",
		"1.500MiB", "2.048 MB", "20.000m",
	} {
		if got, err := Size(text, ""); err == nil || !strings.Contains(err.Error(), "GiB") {
			t.Errorf("%q is taken for %d; error %v", text, got, err)
		}
	}
}
