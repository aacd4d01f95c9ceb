// Adds a profile to the rows of saved runs that miss a target.

package main

import (
	"context"
	"fmt"
	"os/exec"
	"slices"
	"strings"
)

// profileMisses profiles each row once, with the memory limit of the first run in which it misses, and saves that run.
// A row that has a profile keeps it. One that fails does not stop the others.
func profileMisses(ctx context.Context, files []string, program string) error {
	for _, needed := range []string{"perf", program} {
		if _, err := exec.LookPath(needed); err != nil {
			return err
		}
	}
	var failed []string
	seen := map[string]bool{}
	for _, file := range files {
		run, err := loadResults(file)
		if err != nil {
			return err
		}
		on := setup{program: program, memoryLimit: run.MemoryLimit, shrink: max(1, run.Shrink), isProfiled: true}
		for number, row := range run.Rows {
			if !row.isMeasured() || !row.misses() || seen[row.Name] {
				continue
			}
			seen[row.Name] = true
			if row.Profile != nil {
				continue
			}
			made, err := profileRow(ctx, row, on)
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
			if err != nil {
				fmt.Printf("%-36sFAILED: %v\n", row.Name, err)
				failed = append(failed, row.Name)
				continue
			}
			fmt.Printf("%-36skernel %s of %d samples; %s\n", row.Name, percent(made.KernelShare), made.Samples, made.describe())
			run.Rows[number].Profile = &made
			if err := run.save(file); err != nil {
				return err
			}
		}
	}
	if len(failed) > 0 {
		return fmt.Errorf("rows without a profile: %s", strings.Join(failed, ", "))
	}
	return nil
}

func profileRow(ctx context.Context, saved rowResult, on setup) (profile, error) {
	rows := allRows([]int{saved.Size})
	position := slices.IndexFunc(rows, func(it row) bool { return it.name == saved.Name })
	if position < 0 {
		return profile{}, fmt.Errorf("this program has no workload %s", saved.Workload)
	}
	measured, err := runTrial(ctx, rows[position], on)
	if err != nil {
		return profile{}, err
	}
	return profileOf(measured.symbols)
}
