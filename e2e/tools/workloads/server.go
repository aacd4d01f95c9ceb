// Configures, starts and kills servers.

package main

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
)

const (
	// nats-server's default, which gives both servers the same durability.
	noFsync = `sync_interval: "2m"`
	// The ports lie below those that the kernel gives to outgoing connections.
	firstPort = 20_000
	portCount = 10_000
)

type server struct {
	name string
	// Where it listens for clients.
	address  string
	process  *os.Process
	isKilled atomic.Bool
	exited   chan struct{}
}

// No child outlives this program, even if that is killed.
var endsWithParent = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}

var portOffset = os.Getpid()

// freeAddresses returns local addresses on which nothing listens.
func freeAddresses(count int) ([]string, error) {
	var addresses []string
	for range portCount {
		portOffset++
		address := fmt.Sprintf("127.0.0.1:%d", firstPort+portOffset%portCount)
		listener, err := net.Listen("tcp", address)
		if err != nil {
			continue
		}
		if err := listener.Close(); err != nil {
			return nil, err
		}
		addresses = append(addresses, address)
		if len(addresses) == count {
			return addresses, nil
		}
	}
	return nil, errors.New("no port is free")
}

func freeAddress() (string, error) {
	addresses, err := freeAddresses(1)
	if err != nil {
		return "", err
	}
	return addresses[0], nil
}

// startServer adds a name and an address to the configuration, and waits until the server greets clients.
func (t *trial) startServer(config string) (*server, error) {
	address, err := freeAddress()
	if err != nil {
		return nil, err
	}
	started := &server{name: fmt.Sprint("s", len(t.servers)), address: address, exited: make(chan struct{})}
	path := filepath.Join(t.directory, started.name)
	config = fmt.Sprintf("server_name: %s\nlisten: %q\n%s\n", started.name, address, config)
	if err := os.WriteFile(path+".conf", []byte(config), 0o600); err != nil {
		return nil, err
	}
	log, err := os.Create(path + ".log")
	if err != nil {
		return nil, err
	}
	defer log.Close()
	command := exec.CommandContext(t.ctx, t.program, "-c", path+".conf")
	command.Stdout = log
	command.Stderr = log
	command.SysProcAttr = endsWithParent
	command.Env = environment(t.memoryLimit)
	if err := command.Start(); err != nil {
		return nil, err
	}
	started.process = command.Process
	t.servers = append(t.servers, started)
	go func() {
		defer close(started.exited)
		status := command.Wait()
		if !started.isKilled.Load() {
			t.abort(fmt.Errorf("%s exited (%v): %s", started.name, status, lastLine(log.Name())))
		}
	}()
	return started, t.until(started.greets)
}

// startStore starts a server with JetStream.
func (t *trial) startStore(config string) (*server, error) {
	t.hasStore = true
	store := filepath.Join(t.directory, fmt.Sprint("store", len(t.servers)))
	return t.startServer(fmt.Sprintf("jetstream {\nstore_dir: %q\n%s\n}\n%s", store, t.storeOptions, config))
}

// environment passes on no limit but the given one, because the results name that.
func environment(memoryLimit string) []string {
	const prefix = "GOMEMLIMIT="
	var variables []string
	for _, variable := range os.Environ() {
		if !strings.HasPrefix(variable, prefix) {
			variables = append(variables, variable)
		}
	}
	if memoryLimit != "" {
		variables = append(variables, prefix+memoryLimit)
	}
	return variables
}

func (s *server) greets() error {
	connection, err := net.Dial("tcp", s.address)
	if err != nil {
		return err
	}
	defer connection.Close()
	_, err = bufio.NewReader(connection).ReadString('\n')
	return err
}

// kill sends SIGKILL, and waits until the process is gone.
func (s *server) kill() {
	s.isKilled.Store(true)
	// It fails only if the process has exited already.
	_ = s.process.Kill()
	<-s.exited
}

func lastLine(file string) string {
	content, err := os.ReadFile(file)
	if err != nil {
		return err.Error()
	}
	text := strings.TrimSpace(string(content))
	return text[strings.LastIndexByte(text, '\n')+1:]
}
