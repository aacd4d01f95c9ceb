// Formats results as the Markdown of docs/reference/benchmarks.md.

package main

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
)

// The rows whose absolute figures are published. The last is Weir's largest loss.
var headlines = []struct{ row, label string }{
	{"core/headers/128", "Core NATS with headers, 128 B"},
	{"core/headers/16384", "Core NATS with headers, 16 KiB"},
	{"core/requests-16-clients/128", "Request and reply, 16 clients"},
	{"mqtt/qos-1/128", "MQTT, QoS 1"},
	{"r1/publish-async/128", "Async publish"},
	{"r3/publish-async/128", "R3 async publish"},
	{"r3/publish-async/16384", "R3 async publish, 16 KiB"},
	{"r3/consume-backlog/128", "R3 consume"},
	{"r3/kv-put/128", "R3 KV put"},
	{"r3/kv-get/128", "R3 KV get"},
	{"r3/defaults-16-clients/128", "R3 publish, 16 clients, only Weir fsyncs"},
	{"r3/defaults-1-client/128", "R3 publish, one client, only Weir fsyncs"},
	{"r1/defaults-1-client/128", "Publish, one client, only Weir fsyncs"},
}

// report takes the absolute figures from the first run. plotFile may be empty.
func report(runs []results, plotFile string) string {
	first := runs[0]
	parts := []string{
		"## All workloads",
		fmt.Sprintf("A ratio is Weir's median over the rounds divided by that of nats-server %s, on %s.", first.ReferenceVersion, first.Machine),
		summaryTable(runs),
	}
	for _, run := range runs {
		if failed := run.failed(); len(failed) > 0 {
			parts = append(parts, fmt.Sprintf("**%s: these rows failed:** `%s`.", run.title(), strings.Join(failed, "`, `")))
		}
		if run.Shrink > 1 {
			parts = append(parts, fmt.Sprintf("**%s: this is a trial with 1/%d of the work.**", run.title(), run.Shrink))
		}
		if len(run.Rows) < run.Selected {
			parts = append(parts, fmt.Sprintf("**%s: the run stopped after %d of %d rows.**", run.title(), len(run.Rows), run.Selected))
		}
	}
	if plotFile != "" {
		parts = append(parts, fmt.Sprintf("![%s](%s)", plotTitle, plotFile))
	}
	parts = append(parts, "## Rows that miss a target", missesSection(runs), "## Rates", headlineTable(first))
	if row, ok := first.find(failoverName); ok {
		parts = append(parts, "## Failover", failoverTable(row))
	}
	return strings.Join(parts, "\n\n") + "\n"
}

func (r results) title() string {
	if r.MemoryLimit == "" {
		return "No memory limit"
	}
	return "GOMEMLIMIT=" + r.MemoryLimit
}

func summaryTable(runs []results) string {
	type measure func([]rowResult) string
	mean := func(of figure) measure {
		return func(rows []rowResult) string { return number(geometricMean(rows, of)) }
	}
	counted := func(matches func(rowResult) bool) measure {
		return func(rows []rowResult) string { return strconv.Itoa(count(rows, matches)) }
	}
	header := []string{"Measure"}
	rounds := []string{"Rounds"}
	for _, run := range runs {
		header = append(header, run.title())
		rounds = append(rounds, strconv.Itoa(run.Rounds))
	}
	lines := [][]string{rounds}
	add := func(label string, of measure) {
		line := []string{label}
		for _, run := range runs {
			line = append(line, of(run.measured()))
		}
		lines = append(lines, line)
	}
	add(fmt.Sprintf("CPU, geometric mean (target: %g)", meanCPUTarget), mean(cpuSeconds))
	add("Duration, geometric mean", mean(seconds))
	add("Peak memory, geometric mean", mean(peakMiB))
	add("Anonymous memory at the end, geometric mean", mean(anonymousMiB))
	add("Rows", counted(func(rowResult) bool { return true }))
	add("Rows that miss their target for CPU", counted(rowResult.missesCPU))
	add("Rows that miss their target for duration", counted(rowResult.missesDuration))
	add("Rows with more CPU than nats-server", counted(func(row rowResult) bool { return row.ratio(cpuSeconds) > 1 }))
	return table(header, lines)
}

// worstFirst returns the keys of the rows, ordered by the highest ratio of CPU that each has in any run.
func worstFirst(runs []results, key func(rowResult) string) []string {
	var rows []rowResult
	for _, run := range runs {
		rows = append(rows, run.measured()...)
	}
	slices.SortStableFunc(rows, func(a, b rowResult) int { return cmp.Compare(b.ratio(cpuSeconds), a.ratio(cpuSeconds)) })
	var keys []string
	for _, row := range rows {
		if !slices.Contains(keys, key(row)) {
			keys = append(keys, key(row))
		}
	}
	return keys
}

func headlineTable(run results) string {
	var lines [][]string
	for _, headline := range headlines {
		row, ok := run.find(headline.row)
		if !ok {
			continue
		}
		rate := row.ratio(perSecond)
		lines = append(lines, slices.Concat(
			[]string{headline.label},
			medianCells(row, perSecond), []string{ratioCell(rate, rate < 1)},
			medianCells(row, cpuMicroseconds), []string{costRatio(row, cpuMicroseconds)},
		))
	}
	return table([]string{"Workload", "Per second: Weir", "nats-server", "Ratio", "CPU, µs: Weir", "nats-server", "Ratio"}, lines)
}

func failoverTable(row rowResult) string {
	line := func(label string, of figure) []string {
		return slices.Concat([]string{label}, medianCells(row, of), []string{costRatio(row, of), rangeCell(row, of)})
	}
	return table([]string{"Seconds from the leader's kill", "Weir", "nats-server", "Ratio", "Range"}, [][]string{
		line("To the next acknowledged publish", secondsToPublish),
		line("To the next delivery", secondsToDelivery),
	})
}

func medianCells(row rowResult, of figure) []string {
	return []string{number(median(row.Weir, of)), number(median(row.Reference, of))}
}

func rangeCell(row rowResult, of figure) string {
	low, high := row.ratioRange(of)
	return number(low) + "–" + number(high)
}

// costRatio formats the ratio of a figure for which lower is better.
func costRatio(row rowResult, of figure) string {
	return ratioCell(row.ratio(of), row.ratio(of) > 1)
}

func ratioCell(ratio float64, isLoss bool) string {
	if isLoss {
		return "**" + number(ratio) + "**"
	}
	return number(ratio)
}

// table aligns the first column and the further text columns to the left, and all others to the right.
func table(header []string, lines [][]string, textColumns ...int) string {
	rule := "|---|"
	for column := 1; column < len(header); column++ {
		if slices.Contains(textColumns, column) {
			rule += "---|"
		} else {
			rule += "--:|"
		}
	}
	format := func(cells []string) string { return "| " + strings.Join(cells, " | ") + " |" }
	text := []string{format(header), rule}
	for _, cells := range lines {
		text = append(text, format(cells))
	}
	return strings.Join(text, "\n")
}

// number has three significant digits, or two below 1, and thousands separators.
func number(value float64) string {
	if !(value > 0) || math.IsInf(value, 0) {
		return fmt.Sprint(value)
	}
	exponent := int(math.Floor(math.Log10(value)))
	switch {
	case exponent < 0:
		return strconv.FormatFloat(value, 'f', 1-exponent, 64)
	case exponent < 3:
		return strconv.FormatFloat(value, 'f', 2-exponent, 64)
	default:
		unit := math.Pow10(exponent - 2)
		return grouped(int(math.Round(value/unit) * unit))
	}
}

func grouped(value int) string {
	if value < 1000 {
		return strconv.Itoa(value)
	}
	return fmt.Sprintf("%s,%03d", grouped(value/1000), value%1000)
}
