// Package chart lays out a usage history as the paths and labels of an SVG chart. It is pure; the
// template "chart" in templates/web/parts draws the result.
//
// Paths are in a box of Width by Height that is stretched to the space available. Labels are placed
// in percent outside that box, so text keeps its size on any screen.
package chart

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster/api"
)

// The size of the box that paths are in, and the template's viewBox. The origin is at the top left.
const (
	Width  = 1000
	Height = 200
)

// Limit is the amount against which usage is drawn.
type Limit struct {
	Name   string  // such as "requested" or "quota"
	Amount float64 // 0 is none
}

// Chart is one metric over time.
type Chart struct {
	Title   string
	Latest  string // the current value with its unit; empty if the history ends in a gap
	Peak    string // empty if there are no samples
	Summary string // the text alternative

	Line string  // path data; empty if there are no samples
	Area string  // path data of the area below Line
	Dots []Point // samples that no line would show, and the current one

	Limit   string // legend of the limit's line; empty if there is none
	LimitAt float64

	Amounts []Tick // labels of the vertical axis
	Times   []Tick // labels of the horizontal axis
}

// Point is a position in percent from the left and from the top.
type Point struct{ X, Y float64 }

// Tick is a label at a position in percent.
type Tick struct {
	At    float64
	Label string
}

// Draw lays out one metric of a history.
func Draw(m Metric, h api.History, limit Limit) Chart {
	w := windowOf(h)
	runs := w.runs(m, h.Samples)
	var peak, sum float64
	count := 0
	for _, run := range runs {
		for _, v := range run {
			peak, sum, count = max(peak, v.amount), sum+v.amount, count+1
		}
	}
	s := m.scale(max(peak, limit.Amount))
	c := Chart{Title: m.title, Amounts: s.ticks(), Times: w.ticks()}
	c.Summary = m.title + ": no data."
	if count > 0 {
		c.plot(runs, s)
		c.Peak = m.format(peak)
		c.Summary = fmt.Sprintf("%s in the last %s: mean %s, peak %s.", m.title, w.words(), m.format(sum/float64(count)), c.Peak)
		if run := runs[len(runs)-1]; run[len(run)-1].current {
			c.Latest = m.format(run[len(run)-1].amount)
		}
	}
	if limit.Amount > 0 {
		c.Limit, c.LimitAt = limit.Name+" "+m.format(limit.Amount), percent(s.depth(limit.Amount))
	}
	return c
}

// plot sets the paths and dots. Each run is a subpath, so gaps stay empty.
func (c *Chart) plot(runs [][]value, s scale) {
	var line, area strings.Builder
	for n, run := range runs {
		last := run[len(run)-1]
		if len(run) == 1 || last.current && n == len(runs)-1 {
			c.Dots = append(c.Dots, Point{percent(last.at), percent(s.depth(last.amount))})
		}
		points := polyline(run, s)
		line.WriteString("M" + points)
		fmt.Fprintf(&area, "M%sV%dH%.0fZ", points, Height, run[0].at*Width)
	}
	c.Line, c.Area = line.String(), area.String()
}

// polyline lists the coordinates of a run, without the inner points of horizontal stretches.
func polyline(run []value, s scale) string {
	y := func(i int) int { return int(math.Round(s.depth(run[i].amount) * Height)) }
	var points []string
	for i, v := range run {
		if i == 0 || i == len(run)-1 || y(i-1) != y(i) || y(i) != y(i+1) {
			points = append(points, strconv.Itoa(int(math.Round(v.at*Width))), strconv.Itoa(y(i)))
		}
	}
	return strings.Join(points, " ")
}

func percent(fraction float64) float64 { return math.Round(fraction*1000) / 10 }

// value is a sample of one metric.
type value struct {
	at      float64 // from 0 at the left edge to 1 at the right
	amount  float64
	current bool
}

// window is the time that a chart shows.
type window struct {
	end        time.Time
	span, step time.Duration
}

// windowOf returns the shortest span that holds all samples, so that a young history fills its
// chart. The window moves in whole steps, so a chart changes only with its samples.
func windowOf(h api.History) window {
	w := window{step: max(time.Duration(h.Step), time.Second)}
	w.end = h.End.Truncate(w.step)
	spans := []time.Duration{4 * time.Minute, 20 * time.Minute, time.Hour}
	if w.step > time.Minute {
		spans = []time.Duration{2 * time.Hour, 8 * time.Hour, 24 * time.Hour}
	}
	w.span = spans[len(spans)-1]
	if len(h.Samples) == 0 {
		return w
	}
	// The present step has no sample during its first seconds.
	if last := h.Samples[len(h.Samples)-1].Time; w.end.Sub(last) <= w.step {
		w.end = last
	}
	for _, span := range spans {
		if w.end.Sub(h.Samples[0].Time) <= span {
			w.span = span
			break
		}
	}
	return w
}

// runs splits the known values of a metric at the gaps.
func (w window) runs(m Metric, samples []api.Sample) (runs [][]value) {
	var previous time.Time
	for _, sample := range samples {
		age := w.end.Sub(sample.Time)
		if m.amount(sample) < 0 || age > w.span {
			continue
		}
		if len(runs) == 0 || sample.Time.Sub(previous) > w.step*3/2 {
			runs = append(runs, nil)
		}
		previous = sample.Time
		runs[len(runs)-1] = append(runs[len(runs)-1], value{1 - float64(age)/float64(w.span), m.amount(sample), age == 0})
	}
	return runs
}

// ticks are relative to now, and so need no time zone.
func (w window) ticks() (ticks []Tick) {
	const parts = 4
	for i := range parts {
		age := w.span * time.Duration(parts-i) / parts
		label := fmt.Sprintf("−%g min", age.Minutes())
		if w.span > time.Hour {
			label = fmt.Sprintf("−%g h", age.Hours())
		}
		ticks = append(ticks, Tick{percent(float64(i) / parts), label})
	}
	return append(ticks, Tick{100, "now"})
}

func (w window) words() string {
	if w.span > time.Hour {
		return fmt.Sprintf("%g hours", w.span.Hours())
	}
	return fmt.Sprintf("%g minutes", w.span.Minutes())
}
