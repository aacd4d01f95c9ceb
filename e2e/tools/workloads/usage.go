// Reads from the kernel what the servers have used, and what machine this is.

package main

import (
	"fmt"
	"os"
	"runtime"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

const kibibytesPerMebibyte = 1024

// usageOf returns the sums since the servers started.
func usageOf(servers []*server) (cost, error) {
	var total cost
	for _, server := range servers {
		pid := server.process.Pid
		var cpu unix.Timespec
		if err := unix.ClockGettime(cpuClock(pid), &cpu); err != nil {
			return cost{}, fmt.Errorf("the CPU time of %s: %w", server.name, err)
		}
		total.CPUSeconds += time.Duration(cpu.Nano()).Seconds()
		for _, counter := range []struct {
			file, key   string
			unitsPerMiB float64
			sum         *float64
		}{
			{"io", "write_bytes", mebibyte, &total.WrittenMiB},
			{"status", "VmHWM", kibibytesPerMebibyte, &total.PeakMiB},
			{"status", "RssAnon", kibibytesPerMebibyte, &total.AnonymousMiB},
		} {
			text, err := procField(fmt.Sprintf("/proc/%d/%s", pid, counter.file), counter.key)
			if err != nil {
				return cost{}, err
			}
			value, err := strconv.ParseFloat(strings.TrimSuffix(text, " kB"), 64)
			if err != nil {
				return cost{}, err
			}
			*counter.sum += value / counter.unitsPerMiB
		}
	}
	return total, nil
}

// cpuClock is clock_getcpuclockid(3). That clock counts nanoseconds, where /proc counts ticks.
func cpuClock(pid int) int32 {
	const schedulerClock = 2
	return int32(^pid<<3 | schedulerClock)
}

// procField returns the value of the first line of the form "key: value".
func procField(file, key string) (string, error) {
	content, err := os.ReadFile(file)
	if err != nil {
		return "", err
	}
	for line := range strings.Lines(string(content)) {
		name, value, _ := strings.Cut(line, ":")
		if strings.TrimSpace(name) == key {
			return strings.TrimSpace(value), nil
		}
	}
	return "", fmt.Errorf("%s has no %s", file, key)
}

func describeMachine() string {
	model, err := procField("/proc/cpuinfo", "model name")
	if err != nil {
		model = runtime.GOARCH
	}
	return fmt.Sprintf("%d cores (%s)", runtime.NumCPU(), model)
}
