package chart

import (
	"math"
	"strconv"

	"github.com/ciaocloud/ciao/cluster/api"
)

// Metric is an amount of a sample, with its units.
type Metric struct {
	title  string
	amount func(api.Sample) float64
	format func(float64) string
	// scale returns an axis that reaches at least an amount.
	scale func(float64) scale
}

// The metrics of a history.
var (
	CPU    = Metric{"CPU", func(s api.Sample) float64 { return s.VCPUs }, formatVCPUs, decimalScale}
	Memory = Metric{"Memory", func(s api.Sample) float64 { return s.MemoryMiB }, formatMiB, binaryScale}
)

// scale is a vertical axis from zero to steps times step.
type scale struct {
	step  float64
	steps int
	label func(float64) string
}

// maxSteps is the most intervals of a vertical axis.
const maxSteps = 4

func newScale(most, step float64, label func(float64) string) scale {
	const rounding = 1e-9
	return scale{step, int(math.Ceil(most/step - rounding)), label}
}

// decimalScale counts in 1, 2 or 5 times a power of ten.
func decimalScale(most float64) scale {
	most = max(most, 0.01)
	power := math.Pow(10, math.Floor(math.Log10(most/maxSteps)))
	step := 10 * power
	for _, factor := range []float64{5, 2, 1} {
		if factor*power*maxSteps >= most {
			step = factor * power
		}
	}
	return newScale(most, step, short)
}

// binaryScale counts MiB in powers of two.
func binaryScale(most float64) scale {
	most = max(most, maxSteps)
	return newScale(most, math.Exp2(math.Ceil(math.Log2(most/maxSteps))), formatMiB)
}

// depth is the position of an amount, from 0 at the top to 1 at the bottom.
func (s scale) depth(amount float64) float64 { return max(0, 1-amount/(s.step*float64(s.steps))) }

func (s scale) ticks() []Tick {
	ticks := []Tick{{100, "0"}}
	for i := 1; i <= s.steps; i++ {
		amount := float64(i) * s.step
		ticks = append(ticks, Tick{percent(s.depth(amount)), s.label(amount)})
	}
	return ticks
}

func formatVCPUs(amount float64) string {
	if text := short(amount); text != "1" {
		return text + " vCPUs"
	}
	return "1 vCPU"
}

func formatMiB(amount float64) string {
	unit := "MiB"
	for _, larger := range []string{"GiB", "TiB", "PiB"} {
		if amount >= 1024 {
			amount, unit = amount/1024, larger
		}
	}
	return short(amount) + " " + unit
}

// short rounds to three significant digits, but keeps all digits before the point, and at most
// three after it.
func short(amount float64) string {
	factor := 1000.0
	for bound := 1.0; bound <= amount && factor > 1; bound *= 10 {
		factor /= 10
	}
	return strconv.FormatFloat(math.Round(amount*factor)/factor, 'f', -1, 64)
}
