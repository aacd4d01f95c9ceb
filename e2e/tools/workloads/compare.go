// Runs the rounds of each row on both servers in turn.

package main

import (
	"context"
	"fmt"
	"os/exec"
	"reflect"
	"slices"
	"strings"
)

// The servers that are compared.
const (
	reference = iota
	weir
	sides
)

var sideNames = [sides]string{"the reference", "Weir"}

// compare prints each row as it finishes. A row that fails does not stop the others, but fails the run.
func compare(ctx context.Context, rows []row, given options) error {
	if _, err := exec.LookPath(given.programs[weir]); err != nil {
		return err
	}
	version, err := exec.CommandContext(ctx, given.programs[reference], "--version").Output()
	if err != nil {
		return fmt.Errorf("the reference: %w", err)
	}
	run := results{
		Machine:          describeMachine(),
		ReferenceVersion: strings.TrimPrefix(strings.TrimSpace(string(version)), "nats-server: v"),
		MemoryLimit:      given.memoryLimit,
		Rounds:           given.rounds,
		Shrink:           given.shrink,
		Selected:         len(rows),
	}
	if given.resumes {
		if run.Rows, err = finishedRows(given.resultsFile, run); err != nil {
			return err
		}
	}
	for number, row := range rows {
		if _, isFinished := run.find(row.name); isFinished {
			continue
		}
		result := runRow(ctx, row, number, given)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		fmt.Println(progressLine(result))
		run.Rows = append(run.Rows, result)
		if given.resultsFile == "" {
			continue
		}
		if err := run.save(given.resultsFile); err != nil {
			return err
		}
	}
	if measured := run.measured(); len(measured) > 0 {
		fmt.Printf("%d rows: the geometric mean of CPU is %.3f, and %d miss a target\n",
			len(measured), geometricMean(measured, cpuSeconds), count(measured, rowResult.misses))
	}
	if failed := run.failed(); len(failed) > 0 {
		return fmt.Errorf("failed rows: %s", strings.Join(failed, ", "))
	}
	return nil
}

// finishedRows returns the saved rows that have figures, if they were measured in the same way as the run.
func finishedRows(file string, run results) ([]rowResult, error) {
	saved, err := loadResults(file)
	if err != nil {
		return nil, err
	}
	rows := slices.DeleteFunc(saved.Rows, func(row rowResult) bool { return row.Error != "" })
	saved.Rows = nil
	if !reflect.DeepEqual(saved, run) {
		return nil, fmt.Errorf("%s is from another machine or reference, or had other options", file)
	}
	return rows, nil
}

// turns returns the order of the servers. The first one changes with every round and with every row.
func turns(rowNumber, round int) [sides]int {
	if (rowNumber+round)%2 == 0 {
		return [sides]int{reference, weir}
	}
	return [sides]int{weir, reference}
}

func runRow(ctx context.Context, row row, number int, given options) rowResult {
	result := rowResult{Name: row.name, Workload: row.workload.name}
	if row.workload.isSized {
		result.Size = row.size
	}
	for round := range given.rounds {
		for _, side := range turns(number, round) {
			measured, err := runTrial(ctx, row, setup{program: given.programs[side], memoryLimit: given.memoryLimit, shrink: given.shrink})
			if err != nil {
				result.Error = fmt.Sprintf("%s, round %d: %v", sideNames[side], round+1, err)
				return result
			}
			if side == weir {
				result.Weir = append(result.Weir, measured)
			} else {
				result.Reference = append(result.Reference, measured)
			}
		}
	}
	return result
}

func progressLine(row rowResult) string {
	line := fmt.Sprintf("%-36s", row.Name)
	if row.Error != "" {
		return line + "FAILED: " + row.Error
	}
	both := func(of figure) string {
		return fmt.Sprintf("%.2f (%.3f / %.3f s)", row.ratio(of), median(row.Weir, of), median(row.Reference, of))
	}
	if row.Name == failoverName {
		return line + "publish " + both(secondsToPublish) + "  delivery " + both(secondsToDelivery)
	}
	line += fmt.Sprintf("CPU %s  duration %.2f  peak %.2f  anonymous %.2f",
		both(cpuSeconds), row.ratio(seconds), row.ratio(peakMiB), row.ratio(anonymousMiB))
	// Below this, the servers' logs and metadata decide the ratio.
	const writtenMiBMin = 4
	if median(row.Reference, writtenMiB) > writtenMiBMin {
		line += fmt.Sprintf("  disk %.2f", row.ratio(writtenMiB))
	}
	if row.misses() {
		line += "  MISSED"
	}
	return line
}
