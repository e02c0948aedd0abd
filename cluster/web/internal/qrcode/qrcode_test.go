package qrcode

import (
	"fmt"
	"image/color"
	"strings"
	"testing"

	"github.com/boombuler/barcode/qr"
)

func TestPathCoversTheDarkModules(t *testing.T) {
	const text = "otpauth://totp/ciao:ann@blue?secret=GEZDGNBVGY3TQOJQGEZDGNBVGY3TQOJQ"
	code, err := Encode(text)
	if err != nil {
		t.Fatal(err)
	}
	drawn := map[[2]int]bool{}
	for run := range strings.SplitSeq(strings.TrimSuffix(code.Path, "z"), "z") {
		var x, y, width, back int
		if _, err := fmt.Sscanf(run, "M%d %dh%dv1h%d", &x, &y, &width, &back); err != nil || back != -width {
			t.Fatalf("%q is not a rectangle: %v", run, err)
		}
		for i := range width {
			drawn[[2]int{x + i, y}] = true
		}
	}
	symbol, _ := qr.Encode(text, qr.M, qr.Auto)
	size := symbol.Bounds().Dx()
	for y := -4; y < size+4; y++ {
		for x := -4; x < size+4; x++ {
			want := min(x, y) >= 0 && max(x, y) < size && color.GrayModel.Convert(symbol.At(x, y)) == color.Gray{}
			if drawn[[2]int{x + 4, y + 4}] != want || code.Size != size+8 {
				t.Fatalf("module %d, %d of %d should be dark: %t", x, y, code.Size, want)
			}
		}
	}
	if _, err := Encode(strings.Repeat("x", 4000)); err == nil {
		t.Error("4,000 bytes fit in a QR code")
	}
}
