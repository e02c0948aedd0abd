// Package qrcode draws QR codes for inline SVG. The content security policy forbids data: images,
// and an image with an address of its own would put its secret in a URL.
package qrcode

import (
	"fmt"
	"strings"

	"github.com/boombuler/barcode/qr"
)

// quietZone is the margin that scanners need, in modules.
const quietZone = 4

// Code is a square of Size modules, including its margin.
type Code struct {
	Size int
	Path string // SVG path data of the dark modules
}

// Encode fails if the text is too long.
func Encode(text string) (Code, error) {
	symbol, err := qr.Encode(text, qr.M, qr.Auto)
	if err != nil {
		return Code{}, err
	}
	size := symbol.Bounds().Dx()
	dark := func(x, y int) bool {
		red, _, _, _ := symbol.At(x, y).RGBA()
		return red == 0
	}
	var path strings.Builder
	for y := range size {
		for x := 0; x < size; x++ {
			start := x
			for x < size && dark(x, y) {
				x++
			}
			if x > start {
				fmt.Fprintf(&path, "M%d %dh%dv1h-%[3]dz", start+quietZone, y+quietZone, x-start)
			}
		}
	}
	return Code{size + 2*quietZone, path.String()}, nil
}
