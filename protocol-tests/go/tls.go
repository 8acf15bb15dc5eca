// The TLS settings of clients; python/tls.py describes the variables.
package main

import (
	"crypto/tls"
	"crypto/x509"
	"os"
)

func tlsConfig() *tls.Config {
	directory := os.Getenv("TLS_DIRECTORY")
	if directory == "" {
		return nil
	}
	authority, err := os.ReadFile(directory + "/ca.pem")
	check(err, "the certificate authority")
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(authority)
	if os.Getenv("TLS_CERTIFICATE") != "" {
		file := directory + "/client.pem"
		certificate, err := tls.LoadX509KeyPair(file, file)
		check(err, "the certificate of the client")
		config.Certificates = []tls.Certificate{certificate}
	}
	return config
}
