// Medians, ratios and targets.

package main

import (
	"math"
	"slices"
	"strings"
)

// Targets are ratios of Weir's median to the reference's.
const (
	meanCPUTarget  = 0.3
	usualCPUTarget = 0.5
	durationTarget = 1
)

// A figure is one number of a round.
type figure func(cost) float64

func cpuSeconds(c cost) float64        { return c.CPUSeconds }
func seconds(c cost) float64           { return c.Seconds }
func writtenMiB(c cost) float64        { return c.WrittenMiB }
func peakMiB(c cost) float64           { return c.PeakMiB }
func anonymousMiB(c cost) float64      { return c.AnonymousMiB }
func secondsToPublish(c cost) float64  { return c.SecondsToPublish }
func secondsToDelivery(c cost) float64 { return c.SecondsToDelivery }
func perSecond(c cost) float64         { return float64(c.Operations) / c.Seconds }
func cpuMicroseconds(c cost) float64   { return c.CPUSeconds * 1e6 / float64(c.Operations) }

func median(rounds []cost, of figure) float64 {
	values := make([]float64, len(rounds))
	for round, measured := range rounds {
		values[round] = of(measured)
	}
	slices.Sort(values)
	return (values[(len(values)-1)/2] + values[len(values)/2]) / 2
}

func (r rowResult) ratio(of figure) float64 {
	return median(r.Weir, of) / median(r.Reference, of)
}

// ratioRange returns the lowest and the highest of the rounds' own ratios.
func (r rowResult) ratioRange(of figure) (low, high float64) {
	ratios := make([]float64, len(r.Weir))
	for round := range ratios {
		ratios[round] = of(r.Weir[round]) / of(r.Reference[round])
	}
	return slices.Min(ratios), slices.Max(ratios)
}

func geometricMean(rows []rowResult, of figure) float64 {
	sum := 0.0
	for _, row := range rows {
		sum += math.Log(row.ratio(of))
	}
	return math.Exp(sum / float64(len(rows)))
}

func count(rows []rowResult, matches func(rowResult) bool) int {
	matching := 0
	for _, row := range rows {
		if matches(row) {
			matching++
		}
	}
	return matching
}

// cpuTarget is higher where only Weir fsyncs, and where the kernel's copies to the sockets alone cost half.
func (r rowResult) cpuTarget() float64 {
	switch {
	case strings.HasSuffix(r.Workload, "/defaults-1-client"):
		return 1
	case strings.HasSuffix(r.Workload, "/defaults-16-clients"):
		return 0.7
	case r.Name == "core/fan-out-20/16384":
		return 0.6
	default:
		return usualCPUTarget
	}
}

func (r rowResult) missesCPU() bool {
	return r.ratio(cpuSeconds) > r.cpuTarget()
}

// missesDuration exempts the rows in which only Weir waits for the disk, and those whose client sets the pace.
func (r rowResult) missesDuration() bool {
	isExempt := strings.Contains(r.Workload, "/defaults-") || strings.HasSuffix(r.Workload, "/50-slow-streams")
	return !isExempt && r.ratio(seconds) > durationTarget
}

func (r rowResult) misses() bool {
	return r.missesCPU() || r.missesDuration()
}
