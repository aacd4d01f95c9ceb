// Samples the servers with perf during the measured part of a trial.

package main

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
)

// It is a prime, so that the samples do not keep step with a timer.
const samplesPerSecond = 4999

// A symbol is a function, with the number of samples that fell into it.
type symbol struct {
	name     string
	isKernel bool
	samples  int
}

// A recorder is a running `perf record`, which takes commands.
type recorder struct {
	command   *exec.Cmd
	file      string
	messages  bytes.Buffer
	commands  *os.File
	responses *bufio.Reader
}

// startRecorder returns once perf samples all of the trial's servers.
func (t *trial) startRecorder() (*recorder, error) {
	var pids []string
	for _, server := range t.servers {
		pids = append(pids, strconv.Itoa(server.process.Pid))
	}
	theirCommands, commands, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	t.closers = append(t.closers, func() { commands.Close() })
	defer theirCommands.Close()
	r := &recorder{file: filepath.Join(t.directory, "perf.data"), commands: commands}
	// The timer works on virtual machines too. perf takes commands on descriptor 3, and confirms them on its output.
	r.command = exec.CommandContext(t.ctx, "perf", "record", "--event=cpu-clock", fmt.Sprint("--freq=", samplesPerSecond),
		"--no-buildid", "--no-bpf-event", "--delay=-1", "--control=fd:3,1", "--output="+r.file, "--pid="+strings.Join(pids, ","))
	r.command.ExtraFiles = []*os.File{theirCommands}
	r.command.Stderr = &r.messages
	r.command.SysProcAttr = endsWithParent
	responses, err := r.command.StdoutPipe()
	if err != nil {
		return nil, err
	}
	r.responses = bufio.NewReader(responses)
	if err := r.command.Start(); err != nil {
		return nil, err
	}
	t.closers = append(t.closers, r.kill)
	return r, r.send("enable")
}

// kill ignores errors, which only say that perf has ended already.
func (r *recorder) kill() {
	_ = r.command.Process.Kill()
	_ = r.command.Wait()
}

func (r *recorder) send(command string) error {
	_, err := fmt.Fprintln(r.commands, command)
	if err == nil {
		_, err = r.responses.ReadString('\n')
	}
	if err != nil {
		r.kill()
		return fmt.Errorf("perf record: %w: %s", err, r.messages.Bytes())
	}
	return nil
}

// finishRecording stops perf, and returns what it has sampled.
func (t *trial) finishRecording(r *recorder) ([]symbol, error) {
	if err := r.send("stop"); err != nil {
		return nil, err
	}
	if err := r.command.Wait(); err != nil {
		return nil, fmt.Errorf("perf record: %w: %s", err, r.messages.Bytes())
	}
	t.phaseTimer.Reset(phaseTimeout)
	text, err := exec.CommandContext(t.ctx, "perf", "report", "--input="+r.file,
		"--stdio", "--quiet", "--no-demangle", "--fields=sample,symbol", "--sort=symbol").Output()
	if err != nil {
		return nil, fmt.Errorf("perf report: %w", err)
	}
	return parseSymbols(string(text))
}

// parseSymbols reads lines such as "12 [k] tcp_sendmsg".
func parseSymbols(report string) ([]symbol, error) {
	var symbols []symbol
	for line := range strings.Lines(report) {
		if strings.TrimSpace(line) == "" {
			continue
		}
		var found symbol
		var level string
		if _, err := fmt.Sscan(line, &found.samples, &level, &found.name); err != nil {
			return nil, fmt.Errorf("perf report printed %q: %w", line, err)
		}
		found.isKernel = level == "[k]"
		symbols = append(symbols, found)
	}
	if len(symbols) == 0 {
		return nil, errors.New("perf took no samples")
	}
	return symbols, nil
}
