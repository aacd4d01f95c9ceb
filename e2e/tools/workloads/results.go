// The results of a run, and their JSON file.

package main

import (
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"
	"os"
	"slices"
)

// A cost is what one round took, summed over its servers.
type cost struct {
	Operations int     `json:"operations,omitzero"`
	Seconds    float64 `json:"seconds,omitzero"`
	CPUSeconds float64 `json:"cpu_seconds,omitzero"`
	WrittenMiB float64 `json:"written_mib,omitzero"`
	// The highest resident set since the start, which includes the program's code.
	PeakMiB float64 `json:"peak_mib,omitzero"`
	// RssAnon at the end.
	AnonymousMiB float64 `json:"anonymous_mib,omitzero"`
	// A failover has only these two.
	SecondsToPublish  float64 `json:"seconds_to_publish,omitzero"`
	SecondsToDelivery float64 `json:"seconds_to_delivery,omitzero"`
	// Only a profiled trial has them.
	symbols []symbol
}

type rowResult struct {
	Name     string `json:"name"`
	Workload string `json:"workload"`
	// The payloads' size, if the workload varies it.
	Size      int    `json:"size,omitzero"`
	Reference []cost `json:"reference"`
	Weir      []cost `json:"weir"`
	Error     string `json:"error,omitzero"`
	// It comes from a further round of Weir, whose cost does not count.
	Profile *profile `json:"profile,omitzero"`
}

// isMeasured says whether the row counts for the means.
func (r rowResult) isMeasured() bool {
	return r.Error == "" && r.Name != failoverName
}

type results struct {
	Machine          string `json:"machine"`
	ReferenceVersion string `json:"reference_version"`
	MemoryLimit      string `json:"memory_limit,omitzero"`
	Rounds           int    `json:"rounds"`
	// It has divided the work. Only 1 gives figures to publish.
	Shrink int `json:"shrink"`
	// An interrupted run has fewer rows than this.
	Selected int         `json:"selected"`
	Rows     []rowResult `json:"rows"`
}

// measured returns the rows that count for the means.
func (r results) measured() []rowResult {
	return slices.DeleteFunc(slices.Clone(r.Rows), func(row rowResult) bool { return !row.isMeasured() })
}

// failed returns the names of the rows that have an error.
func (r results) failed() []string {
	var names []string
	for _, row := range r.Rows {
		if row.Error != "" {
			names = append(names, row.Name)
		}
	}
	return names
}

// find returns a row that has figures.
func (r results) find(name string) (rowResult, bool) {
	for _, row := range r.Rows {
		if row.Name == name && row.Error == "" {
			return row, true
		}
	}
	return rowResult{}, false
}

// save replaces the file in one step, so that an interruption leaves it whole.
func (r results) save(file string) error {
	content, err := json.Marshal(r, jsontext.WithIndent(" "), jsontext.AllowInvalidUTF8(true))
	if err != nil {
		return err
	}
	temporary := file + ".new"
	if err := os.WriteFile(temporary, content, 0o644); err != nil {
		return err
	}
	return os.Rename(temporary, file)
}

func loadResults(file string) (results, error) {
	content, err := os.ReadFile(file)
	if err != nil {
		return results{}, err
	}
	var loaded results
	if err := json.Unmarshal(content, &loaded, json.RejectUnknownMembers(true)); err != nil {
		return results{}, fmt.Errorf("%s: %w", file, err)
	}
	for _, row := range loaded.Rows {
		if row.Error == "" && (len(row.Weir) == 0 || len(row.Weir) != len(row.Reference)) {
			return results{}, fmt.Errorf("%s: %s lacks rounds", file, row.Name)
		}
	}
	return loaded, nil
}
