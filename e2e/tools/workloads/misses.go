// Formats the table of the rows that miss a target.

package main

import (
	"fmt"
	"slices"
	"strings"
)

const floorExplanation = "Kernel alone is the ratio of CPU that would remain if Weir cost nothing outside the kernel: " +
	"the ratio times the kernel's share of the profile. It is the floor of the system calls that Weir makes today, not of every possible design."

func missesSection(runs []results) string {
	header := []string{"Row"}
	for _, measure := range []string{"CPU", "Duration"} {
		header = append(header, measure)
		for _, run := range runs[1:] {
			header = append(header, measure+", "+run.title())
		}
	}
	header = append(header, "Target for CPU", "Kernel alone", "Largest shares of Weir's CPU")
	var lines [][]string
	for _, name := range worstFirst(runs, func(row rowResult) string { return row.Name }) {
		if line, misses := missLine(runs, name); misses {
			lines = append(lines, line)
		}
	}
	if len(lines) == 0 {
		return "Every measured row meets its targets."
	}
	introduction := fmt.Sprintf("The highest ratio of CPU comes first, and a bold figure misses its target. The target for duration is %d, "+
		"except in paced rows and where only Weir fsyncs.", durationTarget)
	return strings.Join([]string{introduction, floorExplanation, table(header, lines, len(header)-1)}, "\n\n")
}

// missLine returns a row's cells, and whether it misses a target in any run.
func missLine(runs []results, name string) (cells []string, misses bool) {
	cpu := make([]string, len(runs))
	duration := make([]string, len(runs))
	var target, floor, shares string
	for position, run := range runs {
		row, ok := run.find(name)
		if !ok {
			continue
		}
		misses = misses || row.misses()
		cpu[position] = ratioCell(row.ratio(cpuSeconds), row.missesCPU())
		duration[position] = ratioCell(row.ratio(seconds), row.missesDuration())
		target = fmt.Sprint(row.cpuTarget())
		if row.Profile == nil || floor != "" {
			continue
		}
		floor = number(row.ratio(cpuSeconds) * row.Profile.KernelShare)
		shares = row.Profile.describe()
		if position > 0 {
			floor += " with the limit"
		}
	}
	return slices.Concat([]string{"`" + name + "`"}, cpu, duration, []string{target, floor, shares}), misses
}

func (p profile) describe() string {
	var parts []string
	for _, share := range p.Largest {
		parts = append(parts, percent(share.Share)+" "+share.Group)
	}
	return strings.Join(parts, "; ")
}

func percent(share float64) string {
	return fmt.Sprintf("%.0f%%", share*100)
}
