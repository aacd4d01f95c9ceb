package main

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/nats-io/nats.go"
)

const (
	// Loopback's segments of 64 KiB and its large buffers would let the kernel absorb megabytes for each connection.
	segmentBytes       = 1460
	receiveBufferBytes = 64 * kib
	// 50 kB/s.
	trickleBytes    = 5000
	trickleInterval = 100 * time.Millisecond
)

var tlsConfig = sync.OnceValue(func() *tls.Config {
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(must(os.ReadFile(*caFile))) {
		fail("%s has no certificate", *caFile)
	}
	return &tls.Config{RootCAs: roots}
})

// network carries the connections of some clients. It can pause their reads and slow down their writes.
type network struct {
	reads      sync.RWMutex
	slowWrites atomic.Bool
	// Writes that have been slowed down.
	trickling counter
}

func (n *network) option() nats.Option { return nats.SetCustomDialer(n) }

func (n *network) pause() { n.reads.Lock() }

func (n *network) pauseFor(duration time.Duration) {
	n.pause()
	time.AfterFunc(duration, n.reads.Unlock)
}

func (n *network) Dial(protocol, address string) (net.Conn, error) {
	dialer := net.Dialer{Timeout: timeout(nats.DefaultTimeout), Control: func(_, _ string, raw syscall.RawConn) error {
		return raw.Control(func(fd uintptr) {
			check(errors.Join(
				syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_MAXSEG, segmentBytes),
				syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVBUF, receiveBufferBytes),
			))
		})
	}}
	conn, err := dialer.Dial(protocol, address)
	if err != nil {
		return nil, err
	}
	return shapedConn{conn, n}, nil
}

type shapedConn struct {
	net.Conn
	network *network
}

func (c shapedConn) Read(buffer []byte) (int, error) {
	count, err := c.Conn.Read(buffer)
	c.network.reads.RLock()
	defer c.network.reads.RUnlock()
	return count, err
}

func (c shapedConn) Write(data []byte) (int, error) {
	sent := 0
	for c.network.slowWrites.Load() && len(data)-sent > trickleBytes {
		count, err := c.Conn.Write(data[sent:][:trickleBytes])
		if err != nil {
			return sent + count, err
		}
		time.Sleep(trickleInterval)
		if sent == 0 {
			c.network.trickling.Add(1)
		}
		sent += count
	}
	count, err := c.Conn.Write(data[sent:])
	return sent + count, err
}
