package main

import (
	"cmp"
	"crypto/x509"
	"os"
)

// loadCACerts reads the certificates in the file named by --ca-file or SPCTL_CA_FILE. It returns nil if neither is set.
func (c *cli) loadCACerts() (*x509.CertPool, error) {
	file := cmp.Or(c.caFile, c.getenv("SPCTL_CA_FILE"))
	if file == "" {
		return nil, nil //nolint:nilnil // nil means the system's CA certificates
	}
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, usageErrorf("--ca-file: %w", err)
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(text) {
		return nil, usageErrorf("%s contains no certificate", file).
			WithHint("it must be PEM: -----BEGIN CERTIFICATE-----")
	}
	return pool, nil
}
