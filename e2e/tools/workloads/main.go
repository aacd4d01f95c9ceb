// Command workloads runs the same work on nats-server and on Weir, through the official Go clients, and compares
// what it costs them. docs/internals/benchmarks.md describes the method.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
)

const synopsis = `usage: workloads [OPTION...]
       workloads profile [--weir PROGRAM] RESULTS...
       workloads report [--plot FILE] RESULTS...`

// The largest payload that both servers accept by default, less a margin for headers.
const payloadBytesMax = 1_000_000

// The path from docs/reference/benchmarks.md to its images.
const imagesFromPage = "../images/"

// The syntax of GOMEMLIMIT.
var memoryLimitSyntax = regexp.MustCompile(`^([1-9]\d*(B|KiB|MiB|GiB|TiB)?)?$`)

type options struct {
	programs    [sides]string
	rounds      int
	memoryLimit string
	shrink      int
	resultsFile string
	resumes     bool
}

func main() {
	if err := runCommand(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "workloads:", err)
		os.Exit(1)
	}
}

func runCommand(arguments []string) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	if len(arguments) > 0 {
		switch arguments[0] {
		case "profile":
			return profileCommand(ctx, arguments[1:])
		case "report":
			return reportCommand(arguments[1:])
		}
	}
	return compareCommand(ctx, arguments)
}

func newFlags() *flag.FlagSet {
	flags := flag.NewFlagSet("workloads", flag.ExitOnError)
	flags.Usage = func() {
		fmt.Fprintln(flags.Output(), synopsis)
		flags.PrintDefaults()
	}
	return flags
}

func compareCommand(ctx context.Context, arguments []string) error {
	var given options
	flags := newFlags()
	flags.StringVar(&given.programs[reference], "reference", "nats-server", "the `program` to compare with")
	flags.StringVar(&given.programs[weir], "weir", "weir-server", "Weir's `program`")
	flags.IntVar(&given.rounds, "rounds", 3, "how often each server runs a row")
	flags.StringVar(&given.memoryLimit, "memory-limit", "", "GOMEMLIMIT for every server, a `size` such as 256MiB")
	flags.StringVar(&given.resultsFile, "json", "", "the `file` in which to save the results after each row")
	flags.BoolVar(&given.resumes, "resume", false, "keep the finished rows of the --json file, and run those that failed or are missing")
	flags.IntVar(&given.shrink, "shrink", 1, "divide the work by this `number`, to try rows out")
	pattern := flags.String("rows", "", "a regular `expression` that selects rows by name")
	sizeList := flags.String("sizes", "128,16384", "payload sizes in `bytes`, separated by commas")
	onlyLists := flags.Bool("list", false, "print the names of the rows without running them")
	if err := flags.Parse(arguments); err != nil {
		return err
	}
	switch {
	case flags.NArg() > 0:
		return fmt.Errorf("unexpected argument %q\n%s", flags.Arg(0), synopsis)
	case given.rounds < 1 || given.shrink < 1:
		return errors.New("--rounds and --shrink must be at least 1")
	case given.resumes && given.resultsFile == "":
		return errors.New("--resume needs --json")
	case !memoryLimitSyntax.MatchString(given.memoryLimit):
		return errors.New("--memory-limit must be a size such as 256MiB")
	}
	sizes, err := parseSizes(*sizeList)
	if err != nil {
		return err
	}
	filter, err := regexp.Compile(*pattern)
	if err != nil {
		return fmt.Errorf("--rows: %w", err)
	}
	rows := selectRows(filter, sizes)
	if len(rows) == 0 {
		return errors.New("no row has such a name; see --list")
	}
	if *onlyLists {
		for _, row := range rows {
			fmt.Println(row.name)
		}
		return nil
	}
	return compare(ctx, rows, given)
}

func parseSizes(list string) ([]int, error) {
	var sizes []int
	for text := range strings.SplitSeq(list, ",") {
		size, err := strconv.Atoi(text)
		if err != nil || size < 1 || size > payloadBytesMax {
			return nil, fmt.Errorf("--sizes: %q is not a number from 1 to %d", text, payloadBytesMax)
		}
		sizes = append(sizes, size)
	}
	return sizes, nil
}

func profileCommand(ctx context.Context, arguments []string) error {
	flags := newFlags()
	program := flags.String("weir", "weir-server", "Weir's `program`, with its symbols")
	if err := flags.Parse(arguments); err != nil {
		return err
	}
	if flags.NArg() < 1 {
		return errors.New("name the results of a run, and optionally those of one with a memory limit")
	}
	return profileMisses(ctx, flags.Args(), *program)
}

func reportCommand(arguments []string) error {
	flags := newFlags()
	plotFile := flags.String("plot", "", "the SVG `file` to write, which belongs in docs/images")
	if err := flags.Parse(arguments); err != nil {
		return err
	}
	if flags.NArg() < 1 || flags.NArg() > plottedRunsMax {
		return errors.New("name the results of a run, and optionally those of one with a memory limit")
	}
	var runs []results
	for _, file := range flags.Args() {
		run, err := loadResults(file)
		if err != nil {
			return err
		}
		if len(run.measured()) == 0 {
			return fmt.Errorf("%s has no measured rows", file)
		}
		runs = append(runs, run)
	}
	if *plotFile == "" {
		fmt.Print(report(runs, ""))
		return nil
	}
	fmt.Print(report(runs, imagesFromPage+filepath.Base(*plotFile)))
	return os.WriteFile(*plotFile, []byte(plot(runs)), 0o644)
}
