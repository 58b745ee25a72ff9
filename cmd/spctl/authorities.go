package main

import (
	"cmp"
	"crypto/x509"
	"os"

	"github.com/syscollective/saltpeter"
)

// authorities reads the file of --ca-file or SPCTL_CA_FILE; nil where there is none.
func (c *cli) authorities() (*x509.CertPool, error) {
	file := cmp.Or(c.caFile, c.env("SPCTL_CA_FILE"))
	if file == "" {
		return nil, nil //nolint:nilnil // it stands for this host's own
	}
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, usage("--ca-file: %w", err)
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(text) {
		return nil, saltpeter.Errorf(saltpeter.CodeInvalid, "%s contains no certificate", file).WithHint("it must be PEM: -----BEGIN CERTIFICATE-----")
	}
	return pool, nil
}
