// Draws the ratio of CPU of every row as SVG: a line for each workload, and on it a dot for each size and run.

package main

import (
	"fmt"
	"html"
	"maps"
	"math"
	"slices"
	"strings"
)

const (
	plotTitle = "Weir's CPU time as a multiple of nats-server's, for each workload"
	// The first run has filled dots, and the second rings.
	plottedRunsMax = 2
)

// The layout, in pixels.
const (
	plotWidth   = 760
	labelsWidth = 200
	margin      = 20
	titleY      = 18
	legendY     = 42
	linesTop    = 76
	lineHeight  = 15
	fontSize    = 12
	// It centres text on a line.
	baselineShift = 4
	gap           = 8
	dotRadius     = 3.2
	ringRadius    = 4.8
	// A generous estimate, since the reader's browser chooses the font.
	letterWidth = 7
)

// The background is transparent, and these colours are readable on both white and black.
const ink = "#768089"

var sizeColours = []string{"#2f86eb", "#e0730b", "#1a9e77", "#c257c9"}

// The axis ends at the nearest of these that include all rows.
var ticks = []float64{0.001, 0.01, 0.02, 0.05, 0.1, 0.2, 0.3, usualCPUTarget, 1, 2, 3, 5, 10, 100, 1000}

// An axis is logarithmic.
type axis struct{ low, high float64 }

func axisFor(ratios []float64) axis {
	lowest := min(slices.Min(ratios), usualCPUTarget)
	highest := max(slices.Max(ratios), 1)
	chosen := axis{low: lowest, high: highest}
	for _, tick := range ticks {
		if tick <= lowest {
			chosen.low = tick
		}
		if tick >= highest {
			chosen.high = tick
			break
		}
	}
	return chosen
}

func (a axis) x(ratio float64) float64 {
	share := math.Log(ratio/a.low) / math.Log(a.high/a.low)
	return labelsWidth + share*(plotWidth-margin-labelsWidth)
}

type canvas struct {
	strings.Builder
	axis axis
	// The payload sizes in ascending order. 0 stands for the workloads that do not vary it.
	sizes []int
}

func plot(runs []results) string {
	var ratios []float64
	sizes := map[int]bool{}
	for _, run := range runs {
		for _, row := range run.measured() {
			ratios = append(ratios, row.ratio(cpuSeconds))
			sizes[row.Size] = true
		}
	}
	c := &canvas{axis: axisFor(ratios), sizes: slices.Sorted(maps.Keys(sizes))}
	workloads := worstFirst(runs, func(row rowResult) string { return row.Workload })
	bottom := float64(linesTop + len(workloads)*lineHeight)
	lineY := func(workload string) float64 {
		return linesTop + (float64(slices.Index(workloads, workload))+0.5)*lineHeight
	}

	fmt.Fprintf(c, `<svg xmlns="http://www.w3.org/2000/svg" width="%[1]d" height="%[2]g" viewBox="0 0 %[1]d %[2]g"`, plotWidth, bottom+2*margin)
	fmt.Fprintf(c, ` font-family="sans-serif" font-size="%d" fill="%s">`+"\n", fontSize, ink)
	c.text(plotWidth/2, titleY, "middle", plotTitle+" (lower is better)")
	c.legend(runs)
	c.grid(bottom)
	for _, workload := range workloads {
		y := lineY(workload)
		c.text(labelsWidth-gap, y, "end", workload)
		c.line(labelsWidth, y, plotWidth-margin, y, faint)
	}
	for number, run := range runs {
		for _, row := range run.measured() {
			c.dot(c.axis.x(row.ratio(cpuSeconds)), lineY(row.Workload), c.colour(row.Size), number > 0)
		}
	}
	c.WriteString("</svg>\n")
	return c.String()
}

// The styles of lines.
const (
	faint  = `stroke-opacity="0.2"`
	dashed = `stroke-width="1.5" stroke-dasharray="5 3"`
	solid  = `stroke-width="1.5"`
)

func (c *canvas) grid(bottom float64) {
	for _, tick := range ticks {
		if tick < c.axis.low || tick > c.axis.high {
			continue
		}
		style := faint
		switch tick {
		case usualCPUTarget:
			style = dashed
		case 1:
			style = solid
		}
		x := c.axis.x(tick)
		c.line(x, linesTop, x, bottom, style)
		c.text(x, linesTop-gap, "middle", fmt.Sprint(tick))
		c.text(x, bottom+gap+baselineShift, "middle", fmt.Sprint(tick))
	}
}

func (c *canvas) legend(runs []results) {
	x := float64(2 * margin)
	entry := func(label, colour string, isRing bool) {
		c.dot(x, legendY, colour, isRing)
		c.text(x+gap, legendY, "start", label)
		x += float64(len(label)*letterWidth + margin + gap)
	}
	for _, size := range c.sizes {
		entry(sizeLabel(size), c.colour(size), false)
	}
	for number, run := range runs {
		entry(run.title(), ink, number > 0)
	}
}

func sizeLabel(size int) string {
	const kibibyte = 1024
	switch {
	case size == 0:
		return "One size only"
	case size%kibibyte == 0:
		return fmt.Sprintf("%d KiB", size/kibibyte)
	default:
		return fmt.Sprintf("%d B", size)
	}
}

func (c *canvas) colour(size int) string {
	// The first size, which is usually 0, takes the last colour.
	position := slices.Index(c.sizes, size) + len(sizeColours) - 1
	return sizeColours[position%len(sizeColours)]
}

func (c *canvas) text(x, y float64, anchor, content string) {
	fmt.Fprintf(c, `<text x="%.1f" y="%.1f" text-anchor="%s">%s</text>`+"\n", x, y+baselineShift, anchor, html.EscapeString(content))
}

func (c *canvas) line(x1, y1, x2, y2 float64, style string) {
	fmt.Fprintf(c, `<line x1="%.1f" y1="%.1f" x2="%.1f" y2="%.1f" stroke="%s" %s/>`+"\n", x1, y1, x2, y2, ink, style)
}

func (c *canvas) dot(x, y float64, colour string, isRing bool) {
	paint := fmt.Sprintf(`r="%g" fill="%s"`, dotRadius, colour)
	if isRing {
		paint = fmt.Sprintf(`r="%g" fill="none" stroke="%s" stroke-width="1.3"`, ringRadius, colour)
	}
	fmt.Fprintf(c, `<circle cx="%.1f" cy="%.1f" %s/>`+"\n", x, y, paint)
}
