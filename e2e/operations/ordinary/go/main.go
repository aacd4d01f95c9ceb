// Command workloads runs one workload against brokers that ../ordinary.py has started. It exits with status 1 at the first error.
package main

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
)

const (
	kib = 1 << 10
	mib = 1 << 20
	// The payload of a large message, just below the default max_payload.
	megabyte = 1_000_000
)

var (
	urls          []string
	memoryMiB     = flag.Int("memory-mib", 256, "each broker's memory limit")
	timeoutFactor = flag.Int("timeout-factor", 1, "multiplies all timeouts")
	directory     = flag.String("directory", "", "a directory for the workload's files")
	cliProgram    = flag.String("cli", "nats", "the nats CLI")
	caFile        = flag.String("ca", "", "the brokers' certificate, if they require TLS")
)

// scaled multiplies an amount for a limit of 256 MiB up to the actual limit.
func scaled(amount int) int { return amount * *memoryMiB / 256 }

// byLimit picks the first amount for a limit below 1 GiB, and otherwise the second.
func byLimit(small, large int) int {
	if *memoryMiB < 1024 {
		return small
	}
	return large
}

func main() {
	list := flag.Bool("list", false, "print the workloads as JSON")
	joined := flag.String("urls", "", "the brokers' URLs, separated by commas")
	flag.Parse()
	if *list {
		check(json.NewEncoder(os.Stdout).Encode(catalog()))
		return
	}
	all := catalog()
	index := slices.IndexFunc(all, func(w workload) bool { return w.Name == flag.Arg(0) })
	if index < 0 || *joined == "" {
		fmt.Fprintln(os.Stderr, "usage: workloads -list | workloads -urls URLS [OPTION...] WORKLOAD")
		os.Exit(2)
	}
	urls = strings.Split(*joined, ",")
	awaitJetStream()
	all[index].run()
}
