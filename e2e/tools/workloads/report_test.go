package main

import (
	"encoding/xml"
	"math"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func check[T comparable](t *testing.T, what string, actual, expected T) {
	t.Helper()
	if err := expect(what, actual, expected); err != nil {
		t.Error(err)
	}
}

// rowWith returns a row of 128 B with these ratios.
func rowWith(workload string, cpu, duration float64) rowResult {
	round := func(cpu, duration float64) []cost {
		return []cost{{Operations: 1000, CPUSeconds: cpu, Seconds: duration, PeakMiB: 1, AnonymousMiB: 1}}
	}
	return rowResult{Name: workload + "/128", Workload: workload, Size: 128, Reference: round(1, 1), Weir: round(cpu, duration)}
}

func sampleRun() results {
	return results{Rounds: 1, Selected: 5, Rows: []rowResult{
		rowWith("core/headers", 0.125, 0.5),
		rowWith("r1/defaults-1-client", 2, 4),
		{Name: "core/tls/128", Error: "refused", Reference: []cost{}, Weir: []cost{}},
		{Name: failoverName, Reference: []cost{{SecondsToPublish: 4, SecondsToDelivery: 5}}, Weir: []cost{{SecondsToPublish: 1, SecondsToDelivery: 1}}},
	}}
}

func TestRowsHaveDistinctNamesAndIncludeTheHeadlines(t *testing.T) {
	names := map[string]bool{}
	for _, row := range selectRows(regexp.MustCompile(""), []int{128, 16384}) {
		check(t, row.name+" is repeated", names[row.name], false)
		names[row.name] = true
	}
	for _, headline := range headlines {
		check(t, headline.row+" exists", names[headline.row], true)
	}
}

func TestTheFirstServerAlternates(t *testing.T) {
	check(t, "the first round", turns(0, 0), [sides]int{reference, weir})
	check(t, "the next round", turns(0, 1), [sides]int{weir, reference})
	check(t, "the next row", turns(1, 0), [sides]int{weir, reference})
}

func TestMedians(t *testing.T) {
	rounds := []cost{{Seconds: 9}, {Seconds: 1}, {Seconds: 2}, {Seconds: 4}}
	check(t, "of three", median(rounds[:3], seconds), 2)
	check(t, "of four", median(rounds, seconds), 3)
}

func TestTargets(t *testing.T) {
	check(t, "at both targets", rowWith("r1/mirror", 0.5, 1).misses(), false)
	check(t, "too much CPU", rowWith("r1/mirror", 0.51, 1).misses(), true)
	check(t, "too slow", rowWith("r1/mirror", 0.5, 1.01).misses(), true)
	check(t, "only Weir fsyncs", rowWith("r1/defaults-1-client", 1, 4).misses(), false)
	check(t, "only Weir fsyncs, in groups", rowWith("r3/defaults-16-clients", 0.8, 1).misses(), true)
}

func TestNumbers(t *testing.T) {
	for value, text := range map[float64]string{0.0834: "0.083", 1.5: "1.50", 306.4: "306", 6_614_000: "6,610,000"} {
		check(t, "the text", number(value), text)
	}
}

func TestTheReportShowsLossesAndLeavesFailuresOutOfTheMean(t *testing.T) {
	text := report([]results{sampleRun()}, "")
	for _, expected := range []string{
		"| CPU, geometric mean (target: 0.3) | 0.50 |",
		"| Rows that miss their target for CPU | 1 |",
		"these rows failed:** `core/tls/128`",
		"the run stopped after 4 of 5 rows",
		"| 250 | 1,000 | **0.25** | 2,000 | 1,000 | **2.00** |",
		"| To the next delivery | 1.00 | 5.00 | 0.20 |",
	} {
		check(t, expected, strings.Contains(text, expected), true)
	}
}

func TestTheReportListsEveryMissOfEitherRunWithItsFloor(t *testing.T) {
	profiled := func(row rowResult) rowResult {
		row.Profile = &profile{KernelShare: 0.5, Largest: []share{{"kernel: network", 0.4}, {"tokio", 0.1}}}
		return row
	}
	text := report([]results{
		{Rounds: 3, Rows: []rowResult{rowWith("slow", 0.2, 1.5), rowWith("good", 0.4, 1), rowWith("limited", 0.3, 1), profiled(rowWith("costly", 0.8, 1))}},
		{Rounds: 1, MemoryLimit: "256MiB", Rows: []rowResult{rowWith("good", 0.5, 1), profiled(rowWith("limited", 0.6, 1))}},
	}, "")
	expected := strings.Join([]string{
		"| `costly/128` | **0.80** |  | 1.00 |  | 0.5 | 0.40 | 40% kernel: network; 10% tokio |",
		"| `limited/128` | 0.30 | **0.60** | 1.00 | 1.00 | 0.5 | 0.30 with the limit | 40% kernel: network; 10% tokio |",
		"| `slow/128` | 0.20 |  | **1.50** |  | 0.5 |  |  |",
	}, "\n")
	check(t, "the misses", strings.Contains(text, "|---|\n"+expected+"\n\n"), true)
	check(t, "the rounds", strings.Contains(text, "| Rounds | 3 | 1 |"), true)
}

func TestAProfileSumsFunctionsByTheirCrateOrName(t *testing.T) {
	symbols, err := parseSymbols(`
		40 [k] tcp_sendmsg_locked
		10 [k] rep_movs_alternative
		20 [.] _RINvNtCsiNek_4core3ptr9drop_glueNtNtCs5t9D_5tokio4sync6NotifyE
		25 [.] _RINvNtCs8n2o_6engine6router5routeNtNtCs5t9D_5tokio4sync6NotifyE
		5 [.] mi_free
	`)
	check(t, "parsing", err, nil)
	made, err := profileOf(symbols)
	check(t, "summing", err, nil)
	check(t, "the kernel", made.KernelShare, 0.5)
	check(t, "the shares", made.describe(), "40% kernel: network; 25% Weir and other libraries; 20% tokio")
}

func TestResumingKeepsOnlyFinishedRowsOfTheSameKindOfRun(t *testing.T) {
	file := filepath.Join(t.TempDir(), "results.json")
	check(t, "saving", sampleRun().save(file), nil)
	rows, err := finishedRows(file, results{Rounds: 1, Selected: 5})
	check(t, "resuming", err, nil)
	check(t, "the rows", len(rows), 3)
	_, err = finishedRows(file, results{Rounds: 3, Selected: 5})
	check(t, "other rounds are refused", err != nil, true)
}

func TestThePlotHasEveryMeasuredRowOnALogarithmicAxis(t *testing.T) {
	var drawing struct {
		Circles []struct {
			X float64 `xml:"cx,attr"`
			Y float64 `xml:"cy,attr"`
		} `xml:"circle"`
	}
	if err := xml.Unmarshal([]byte(plot([]results{sampleRun()})), &drawing); err != nil {
		t.Fatal(err)
	}
	var positions []float64
	for _, circle := range drawing.Circles {
		if circle.Y != legendY {
			positions = append(positions, math.Round(circle.X))
		}
	}
	scale := axisFor([]float64{0.125, 2})
	check(t, "the axis", scale, axis{low: 0.1, high: 2})
	check(t, "the dots", slices.Equal(positions, []float64{math.Round(scale.x(0.125)), plotWidth - margin}), true)
	check(t, "a doubling", math.Round(scale.x(1)-scale.x(0.5)), math.Round(scale.x(2)-scale.x(1)))
}

func TestSavedResultsLoadUnchanged(t *testing.T) {
	file := filepath.Join(t.TempDir(), "results.json")
	check(t, "saving", sampleRun().save(file), nil)
	loaded, err := loadResults(file)
	check(t, "loading", err, nil)
	check(t, "equal", reflect.DeepEqual(loaded, sampleRun()), true)
}
