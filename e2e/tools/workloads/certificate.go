// Makes the certificate of the workloads with TLS.

package main

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/nats-io/nats.go"
)

// startTLSServer serves a self-signed certificate, and returns the option with which a client trusts it.
func (t *trial) startTLSServer(config string) (*server, nats.Option, error) {
	certificateFile := filepath.Join(t.directory, "certificate.pem")
	keyFile := filepath.Join(t.directory, "key.pem")
	if err := writeCertificate(certificateFile, keyFile); err != nil {
		return nil, nil, err
	}
	block := fmt.Sprintf("tls { cert_file: %q, key_file: %q, timeout: %.0f }\n", certificateFile, keyFile, connectTimeout.Seconds())
	started, err := t.startServer(block + config)
	return started, nats.RootCAs(certificateFile), err
}

func writeCertificate(certificateFile, keyFile string) error {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	template := &x509.Certificate{
		NotBefore:   time.Now().Add(-time.Hour),
		NotAfter:    time.Now().Add(time.Hour),
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
	}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return err
	}
	encodedKey, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return err
	}
	return errors.Join(writePEM(certificateFile, "CERTIFICATE", certificate), writePEM(keyFile, "PRIVATE KEY", encodedKey))
}

func writePEM(file, kind string, content []byte) error {
	return os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: content}), 0o600)
}
